// MQTT.js in Node.js: publishes numbered messages in one loop, and exits with 0 when all are acknowledged.
import process from 'node:process';
import mqtt from 'mqtt';

const [url, topic, ...numbers] = process.argv.slice(2);
const [count, qos, sessionExpiryInterval] = numbers.map(Number);

const client = await mqtt.connectAsync(url, { protocolVersion: 5, reconnectPeriod: 0, properties: { sessionExpiryInterval } });
client.on('disconnect', ({ reasonCode }) => {
	throw new Error(`disconnected with the reason ${reasonCode}`);
});
await Promise.all(Array.from({ length: count }, (_, i) => client.publishAsync(topic, String(i), { qos })));
await client.endAsync();
