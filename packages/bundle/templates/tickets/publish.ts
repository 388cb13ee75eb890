// Publishes synthetic tickets of up to 100 customers.
import { connect } from "plexus";
import { Tickets } from "./contracts.ts";

const TEXTS = ["Please refund order", "I need to change order", "Can I book a seat for order"];

const count = Number(process.argv[2]);
if (!Number.isInteger(count) || count < 1) {
  console.error("Usage: node publish.ts <number of tickets>");
  process.exit(2);
}

const mesh = await connect({ name: "publisher" });
const confirmations = [];
for (let n = 0; n < count; n++) {
  const ticket = { customer: `c${n % 100}`, text: `${TEXTS[n % TEXTS.length]} ${n}` };
  confirmations.push(mesh.publish(Tickets, ticket));
  if (confirmations.length === 100) await Promise.all(confirmations.splice(0));
}
await Promise.all(confirmations);
console.log(`Synthetic tickets published: ${count}`);
await mesh.close();
