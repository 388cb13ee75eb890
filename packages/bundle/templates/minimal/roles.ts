// What each agent may do. With `plexus dev --secure`, the broker refuses all else.
import { role } from "plexus";
import { Greeter } from "./contracts.ts";

export const greeter = role("greeter", { hosts: [Greeter] });
