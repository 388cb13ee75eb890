// Sends a large message or begins a run, twice under one id, and prints both outcomes.
import { conversation } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import { remoteGraph } from "@plexus/workflow";
import { trip } from "./trip.ts";

await using mesh = await connect({ http: false });
const graph = trip(async () => "", []);
const attachments = [{ mediaType: "text/plain", data: Buffer.alloc(1_200_000, "x") }];
const input = process.argv[2] === "large-run" ? { booking: "x".repeat(1_200_000) } : {};

function send(): Promise<string> {
  const sent =
    process.argv[2] !== undefined
      ? remoteGraph(mesh, graph).invoke(input, { thread: "one", id: "first" })
      : conversation(mesh, "viewer", "one").send("Book it.", { id: "first", attachments }).accepted;
  return sent.then(
    () => "accepted",
    (error: { code: string }) => error.code,
  );
}

console.log("outcomes", await send(), await send());
