import { consents, optIn } from "./consent.mjs";
import {
  canInstall,
  findOnPath,
  hasPackageLists,
  installPackages,
  missingPackages,
} from "./debian.mjs";
import { enginePrograms, engineState, withEngine } from "./engine.mjs";
import { Failure, say } from "./say.mjs";

/**
 * What some tests need of the machine, by a word in their paths. `lack` gives undefined if all is there, or else the `packages` to
 * install, what else is to `do`, and whether this process `can` do that.
 */
const needs = {
  console: {
    tests: "test/features/console",
    what: "Chromium",
    lack: () => (process.env.PLEXUS_CHROMIUM ? undefined : packagesOf({ chromium: "chromium" })),
  },
  crew: {
    tests: "the sandbox tests of packages/crew",
    what: "bubblewrap",
    lack: () => packagesOf({ bwrap: "bubblewrap" }),
  },
  monitoring: {
    tests: "the Prometheus tests of test/distribution/monitoring",
    what: "Prometheus, or apt's package lists to unpack it from",
    async lack() {
      if (findOnPath("prometheus") || (await hasPackageLists())) return undefined;
      return { packages: [], do: "run apt-get update", can: canInstall() };
    },
  },
  containers: {
    tests: "the tests with containers",
    what: "a Docker engine",
    async lack() {
      const state = await engineState();
      if (state === "running") return undefined;
      const packages = missingPackages(enginePrograms);
      const can = state === "startable" && (packages.length === 0 || canInstall());
      return { packages, do: "run dockerd until the tests end", can };
    },
  },
};

function packagesOf(programs) {
  const packages = missingPackages(programs);
  return packages.length === 0 ? undefined : { packages, can: canInstall() };
}

/**
 * Asks once whether it may add what the machine lacks, and says which tests are skipped otherwise. Changes nothing yet.
 * @param {(name: string) => boolean} isWanted whether tests with this word in their path may run
 * @returns {Promise<{ install: () => Promise<void>, provide: <T>(work: () => Promise<T>) => Promise<T>, skipped: string[] }>}
 * `install` installs the agreed packages, once; `provide` makes all agreed changes and does `work`; `skipped` is what was said
 */
export async function planSystem(isWanted) {
  const wanted = Object.entries(needs).filter(([name]) => isWanted(name));
  const lacks = await Promise.all(
    wanted.map(async ([name, need]) => Object.assign({ name }, need, await need.lack())),
  );
  const lacking = lacks.filter(({ packages }) => packages !== undefined);
  const possible = lacking.filter(({ can }) => can);
  const agreed = possible.length > 0 && (await consents(questionFor(possible))) ? possible : [];

  const left = lacking.filter((lack) => !agreed.includes(lack));
  const outcome = process.env.CI === "true" ? "CI=true fails" : "skipping";
  const skipped = left.map(({ tests, what }) => `${outcome} ${tests}, for lack of ${what}`);
  if (agreed.length < possible.length) skipped.push(`${optIn} allows to ${changesFor(possible)}`);
  for (const line of skipped) say(line);

  const usesEngine = isWanted("containers") && !left.some(({ name }) => name === "containers");
  let installing;
  const install = () => (installing ??= installFor(agreed));
  const provide = async (work) => {
    await install();
    return usesEngine ? withEngine(work) : work();
  };
  return { install, provide, skipped };
}

async function installFor(lacks) {
  const packages = lacks.flatMap((lack) => lack.packages);
  if (packages.length === 0 && !lacks.some(({ name }) => name === "monitoring")) return;
  await installPackages(packages).catch((error) => {
    if (!(error instanceof Failure)) throw error;
    say(error.message); // the tests that need them are skipped, or fail in CI
  });
}

function questionFor(lacks) {
  return `Some tests need more than this machine has. As root, ${changesFor(lacks)}?`;
}

function changesFor(lacks) {
  const packages = lacks.flatMap((lack) => lack.packages);
  const install = packages.length === 0 ? [] : [`install ${packages.join(", ")} with apt-get`];
  return [...install, ...lacks.flatMap((lack) => lack.do ?? [])].join(", and ");
}
