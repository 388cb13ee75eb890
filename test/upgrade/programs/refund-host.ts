import { connect } from "@plexus/mesh";
import { hostGraph } from "@plexus/workflow";
import { refund } from "./refund.ts";

await hostGraph(await connect({ http: false }), refund(process.argv[2] === "timed"));
console.log("ready");
