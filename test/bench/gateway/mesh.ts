import { News } from "./contracts.ts";

const keys = [{ name: "bench", hash: process.env["KEY_HASH"], agents: ["echo"], topics: ["news"] }];

export default { agents: {}, gateway: { port: 0, topics: [News], callers: { keys } } };
