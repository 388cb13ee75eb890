import { connect } from "@plexus/mesh";

const never = () => new Promise(() => undefined);
const mesh = await connect();
await mesh.decide("Ship?", { id: "release", voters: { a: () => "yes", b: never, c: never } });
