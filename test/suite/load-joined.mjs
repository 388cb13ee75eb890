// Loaded into each process of a run of tests. One that runs the sources gets the files that
// join.ts has joined from there.
if (process.execArgv.some((option) => option.endsWith("plexus-source"))) {
  const { existsSync, readFileSync } = process.getBuiltinModule("node:fs");
  const { registerHooks } = process.getBuiltinModule("node:module");
  const { pathToFileURL } = process.getBuiltinModule("node:url");
  const packages = JSON.parse(process.env.JOINED_SOURCES ?? "[]").map(([sources, folder]) => ({
    folder,
    sources: pathToFileURL(`${sources}/`).href,
  }));

  registerHooks({
    load(url, context, next) {
      const found = packages.find(({ sources }) => url.startsWith(sources));
      const facade = found && `${found.folder}/${url.slice(found.sources.length)}.js`;
      if (!facade || !existsSync(facade)) return next(url, context);
      return { format: "module", source: readFileSync(facade), shortCircuit: true };
    },
  });
}

// Node saves what it has compiled on exit, and tests kill most of their processes.
setTimeout(() => process.getBuiltinModule?.("node:module").flushCompileCache?.(), 1_000).unref();
