#!/usr/bin/env node
import { fileURLToPath } from "node:url";

process.argv.splice(1, 1, fileURLToPath(new URL("plexus.js", import.meta.url)), "init");
await import("@plexus/cli/main");
