// Drives stomp.js with the commands that remote.py describes.
/* global btoa, TextDecoder */
import { Client } from '@stomp/stompjs';

const RECONNECT_MS = 100;
const clients = new Map();
const events = [];
let posting = false;

// report posts events in order, with one request at a time.
async function report(name, event, { headers = {}, binaryBody = [] } = {}) {
	const body = btoa(Array.from(binaryBody, (byte) => String.fromCharCode(byte)).join(''));
	events.push(`${name} ${event} ${new URLSearchParams(headers)} ${body}`);
	if (posting) return;
	posting = true;
	while (events.length > 0) await fetch('/events', { method: 'POST', body: events.splice(0).join('\n') });
	posting = false;
}

function connect(name, headers) {
	const urls = headers.urls.split(',');
	const [heartbeatOutgoing, heartbeatIncoming] = headers['heart-beat'].split(',').map(Number);
	const forward = (frame) => report(name, frame.command, frame);
	let attempts = 0;
	const client = new Client({
		connectHeaders: { login: headers.login, passcode: headers.passcode },
		heartbeatOutgoing,
		heartbeatIncoming,
		splitLargeFrames: true,
		reconnectDelay: urls.length > 1 ? RECONNECT_MS : 0,
		beforeConnect: () => {
			client.brokerURL = urls[attempts++ % urls.length];
		},
		onConnect: forward,
		onStompError: forward,
		onUnhandledReceipt: forward,
		onUnhandledMessage: forward, // messages from temporary queues
		onWebSocketClose: () => report(name, 'CLOSED'),
	});
	client.activate();
	clients.set(name, client);
}

function execute(name, command, headers, bytes) {
	if (command === 'CONNECT') return connect(name, headers);
	const client = clients.get(name);
	if (command === 'CLOSE') return client.deactivate();
	if (!client.connected) return; // the test sees the event CLOSED
	const { destination, ...others } = headers;
	switch (command) {
		case 'SEND': {
			const isText = headers['content-type'] !== 'application/octet-stream';
			const content = isText ? { body: new TextDecoder().decode(bytes) } : { binaryBody: bytes };
			return client.publish({ destination, headers: others, ...content });
		}
		case 'SUBSCRIBE':
			return client.subscribe(destination, (message) => report(name, 'MESSAGE', message), others);
		case 'UNSUBSCRIBE':
			return client.unsubscribe(headers.id, headers);
		case 'ACK':
		case 'NACK':
			return client[command.toLowerCase()](headers.ack, headers.subscription, headers.receipt ? { receipt: headers.receipt } : {});
		case 'BEGIN':
		case 'COMMIT':
		case 'ABORT':
			return client[command.toLowerCase()](headers.transaction);
		default:
			throw new Error(`unknown command ${command}`);
	}
}

for (;;) {
	const response = await fetch('/commands', { method: 'POST' });
	for (const line of (await response.text()).split('\n')) {
		const [name, command, query, body] = line.split(' ');
		const bytes = Uint8Array.from(atob(body), (character) => character.charCodeAt(0));
		execute(name, command, Object.fromEntries(new URLSearchParams(query)), bytes);
	}
}
