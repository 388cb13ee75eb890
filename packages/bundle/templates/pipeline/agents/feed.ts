import { connect, shutdownSignal } from "plexus";
import { Prices } from "../contracts.ts";

const mesh = await connect({ name: "feed" });
// Synthetic prices: put your own source here.
const ticker = setInterval(() => {
  const at = Date.now();
  const cents = Math.round(10_000 + 300 * Math.sin(at / 5_000));
  mesh.publish(Prices, { symbol: "ACME", at, cents }).catch(console.error);
}, 1_000);

await shutdownSignal();
clearInterval(ticker);
await mesh.close(); // finishes what it has begun
