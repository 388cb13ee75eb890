// The working copy of the listener with tools.
import { connect } from "@plexus/mesh";
import { hostDesk } from "./desk.ts";

await hostDesk(await connect(), JSON.parse(process.env["CHANGES"]!) as Record<string, string>);
