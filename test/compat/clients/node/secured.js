// Logs in over TLS: with a token for its password, which is renewed, and with a certificate.
//
//   node secured.js PORT FOLDER FIRST_TOKEN NEXT_TOKEN
//
// FOLDER has the certificates of the authority ("ca") and of the client. The first token is for
// queues whose names begin with "first", and the next one for those with "next".
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import amqp from 'amqplib';

const [port, folder, first, next] = process.argv.slice(2);
const file = (name) => readFileSync(join(folder, name));
const connect = (credentials, more) =>
  amqp.connect({ protocol: 'amqps', hostname: 'localhost', port: Number(port) }, { ca: [file('ca.pem')], credentials, ...more });

async function roundTrip(connection, queue) {
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue(queue, { durable: true });
  channel.sendToQueue(queue, Buffer.from(queue));
  await channel.waitForConfirms();
  const message = await channel.get(queue, { noAck: true });
  assert.equal(message.content.toString(), queue);
  await channel.deleteQueue(queue);
  await channel.close();
}

async function refused(connection, queue) {
  const channel = await connection.createChannel();
  channel.on('error', () => {}); // it is the answer, too
  await assert.rejects(channel.assertQueue(queue, { durable: true }), /403/);
}

const byToken = await connect(amqp.credentials.plain('', first));
await roundTrip(byToken, 'first.node');
await refused(byToken, 'next.node');
await byToken.updateSecret(Buffer.from(next), 'renewed');
await roundTrip(byToken, 'next.node');
await refused(byToken, 'first.node');
await byToken.close();
console.log('token renewed');

const byCertificate = await connect(amqp.credentials.external(), { cert: file('client.pem'), key: file('client.key') });
await roundTrip(byCertificate, 'certificate.node');
await byCertificate.close();
console.log('certificate accepted');
