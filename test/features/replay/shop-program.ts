// The release that the tests try on open work.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostShop } from "./shop.ts";

await using mesh = await connect();
await hostShop(mesh, process.env["CHANGES"]!.split(","), (what) => console.error(`RAN ${what}`));
await shutdownSignal();
