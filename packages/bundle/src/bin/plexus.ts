#!/usr/bin/env node
await import("@plexus/cli/main");
