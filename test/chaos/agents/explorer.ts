import { explore } from "../../sim/pbft/search.ts";

console.log(JSON.stringify(explore(Number(process.argv[2]), Number(process.argv[3]))));
