// Loaded with `--import`, this takes `@plexus/*` from the released build in BENCH_RELEASE.
import { registerHooks } from "node:module";
import { pathToFileURL } from "node:url";

const parentURL = pathToFileURL(`${process.env["BENCH_RELEASE"]}/`).href;

registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier, specifier.startsWith("@plexus/") ? { ...context, parentURL } : context),
});
