#!/usr/bin/env node
import { fileURLToPath } from "node:url";
import { start } from "./start.ts";

process.argv.splice(1, 1, fileURLToPath(new URL("plexus.js", import.meta.url)), "init");
await start();
