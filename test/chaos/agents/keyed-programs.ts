import { openGenerators } from "../replay/rewritten.ts";

/* Runs generated programs with keys, and prints their outcomes. `keys.test.ts` bundles it together with Plexus. */

const [count, ...names] = process.argv.slice(2);
await using generators = await openGenerators();
for (const name of names) {
  const outcomes = await generators.run(name, "keys", 1, Number(count));
  console.log(`${name} ${JSON.stringify(outcomes)}`);
}
