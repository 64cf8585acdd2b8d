// MQTT.js as the echo client that conftest.py describes. The page's query has the arguments.
import mqtt from 'mqtt';

const { url, version, prefix } = Object.fromEntries(new URLSearchParams(location.search));
const status = `${prefix}/status`;

const client = await mqtt.connectAsync(url, {
	protocolId: version === '3' ? 'MQIsdp' : 'MQTT',
	protocolVersion: Number(version),
	clientId: prefix,
	username: 'guest',
	password: 'guest',
	reconnectPeriod: 0,
	will: { topic: status, payload: 'offline', qos: 1, retain: true },
});
client.on('message', (topic, payload, { qos, properties }) => client.publish(topic.replace('/in/', '/out/'), payload, { qos, properties }));
await client.subscribeAsync(`${prefix}/in/#`, { qos: 2 });
await client.publishAsync(status, 'online', { qos: 1, retain: true });
