// What each agent may do. With `plexus dev --secure`, the broker refuses all else.
import { role } from "plexus";
import { Book, Prices } from "./contracts.ts";

export const feed = role("feed", { publishes: [Prices] });

export const strategy = role("strategy", { subscribes: [Prices], commands: [Book] });

export const book = role("book", { hosts: [Book] });
