// rhea, controlled as ../../remote.py describes.

import readline from "node:readline";
import rhea from "rhea";

const report = (...words) => console.log("event", ...words);

let connection;
let senders; // by address

// A sender buffers its messages until it has credit.
function openSender(address) {
  const sender = connection.open_sender(address);
  sender.on("accepted", ({ delivery }) => report("accepted", delivery.body));
  for (const failure of ["rejected", "released", "sender_close"]) {
    sender.on(failure, () => report("failed", failure, sender.error ?? ""));
  }
  senders.set(address, sender);
  return sender;
}

const commands = {
  connect(port) {
    senders = new Map();
    connection = rhea.connect({ host: "127.0.0.1", port, username: "guest", password: "guest", reconnect: false });
    connection.on("connection_open", () => report("done", "connect"));
    connection.on("connection_close", ({ error }) => (error ? report("failed", error.message) : report("done", "close")));
  },
  subscribe(address) {
    const receiver = connection.open_receiver(address);
    receiver.on("receiver_open", () => report("done", "subscribe"));
    receiver.on("receiver_close", () => report("failed", receiver.error));
    receiver.on("message", ({ message }) => {
      report("message", message.body.content.toString(), message.correlation_id, message.application_properties.colour);
    });
  },
  send(address, body) {
    const message = {
      durable: true,
      correlation_id: "order",
      application_properties: { colour: "red" },
      body: rhea.message.data_section(Buffer.from(body)),
    };
    (senders.get(address) ?? openSender(address)).send(message).body = body;
  },
  flush() {
    report("done", "flush");
  },
  close() {
    connection.close();
  },
};

for await (const line of readline.createInterface({ input: process.stdin })) {
  const [name, ...words] = line.split(" ");
  commands[name](...words);
}
