// Sends a large message or begins a run, twice under one id, and prints both outcomes.
import { conversation } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import { remoteGraph } from "@plexus/workflow";
import { trip } from "./trip.ts";

await using mesh = await connect({ http: false });
const graph = trip(async () => "", []);
const attachments = [{ mediaType: "text/plain", data: Buffer.alloc(1_200_000, "x") }];

function send(): Promise<string> {
  const sent =
    process.argv[2] === "run"
      ? remoteGraph(mesh, graph).invoke({}, { thread: "one", id: "first" })
      : conversation(mesh, "viewer", "one").send("Book it.", { id: "first", attachments }).accepted;
  return sent.then(
    () => "accepted",
    (error: { code: string }) => error.code,
  );
}

console.log("outcomes", await send(), await send());
