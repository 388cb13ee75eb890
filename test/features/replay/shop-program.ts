// The release that the tests try on open work.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostClerk } from "./clerk.ts";
import { hostShop } from "./shop.ts";

await using mesh = await connect();
const changes = process.env["CHANGES"]!.split(",");
const did = (what: string) => console.error(`RAN ${what}`);
await (changes.includes("clerk") ? hostClerk(mesh, did) : hostShop(mesh, changes, did));
await shutdownSignal();
