/** A step of a generated handler. Its `site` is unique in the program; its name need not be. */
export type Step = { readonly site: number; readonly name: string } & (
  | { readonly kind: "effect"; readonly inner: readonly Step[] }
  | {
      readonly kind: "all" | "race" | "any";
      readonly branches: readonly (readonly Step[])[];
      /** A race is given a Set, as a pool is, so that a node may wait in it. This one is given an array, made before or in its argument. */
      readonly list?: "before" | "inside";
    }
  /** `failure` is an effect whose error is caught, and `pause` awaits something that is no effect. */
  | { readonly kind: "failure" | "pause" | "model" | "question" | "named" | "event" | "sleep" }
);

/** Numbers from 0 to `below - 1`, the same for a seed (mulberry32). */
export function draws(seed: number): (below: number) => number {
  let state = Math.imul(seed, 0x9e3779b1);
  return (below) => {
    state = (state + 0x6d2b79f5) | 0;
    let t = Math.imul(state ^ (state >>> 15), state | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return ((t ^ (t >>> 14)) >>> 0) % below;
  };
}

const WAITS = ["question", "named", "event", "sleep"] as const;
const MAX_DEPTH = 3;
const MAX_STEPS = 10;

/** A program of effects whose names often are equal. Only nodes of graphs have `waits`. */
export function programOf(seed: number, waits: boolean): Step[] {
  const draw = draws(seed);
  const pick = <T>(from: readonly T[]): T => from[draw(from.length)]!;
  const extras: Step["kind"][] = [
    ...(waits && draw(3) > 0 ? WAITS : []),
    ...(draw(10) === 0 ? (["model"] as const) : []),
  ];
  // Races get these later, and in one branch only: nothing decides between two plain timers in a way that is replayed.
  const unrecorded = (["pause", "failure"] as const).filter(() => draw(4) === 0);
  let sites = 0;

  const steps = (depth: number, racing: boolean): Step[] =>
    Array.from({ length: 1 + draw(3) }, () => step(depth, racing));

  function step(depth: number, racing: boolean): Step {
    const site = ++sites;
    const name = pick(["pay", "pay", "mail", `own ${site}`]);
    const nests = depth < MAX_DEPTH && sites < MAX_STEPS;
    const kind = pick<Step["kind"]>([
      ...(["effect", "effect", "effect", "effect"] as const),
      ...(nests ? (["all", "all", "race", "any"] as const) : []),
      ...extras,
      ...(racing ? [] : [...unrecorded, ...unrecorded]),
    ]);
    if (kind === "effect") {
      return { site, name, kind, inner: nests && draw(5) === 0 ? steps(depth + 1, racing) : [] };
    }
    if (kind !== "all" && kind !== "race" && kind !== "any") return { site, name, kind };
    const branch = (): Step[] => steps(depth + 1, racing || kind !== "all");
    return { site, name, kind, branches: Array.from({ length: 2 + draw(2) }, branch) };
  }

  return withRaces([...steps(0, false), step(0, false)], draws(-seed));
}

/** Gives some programs races over arrays, and some a branch in each outermost race that a plain timer or a failure ends. */
function withRaces(program: Step[], draw: (below: number) => number): Step[] {
  const [lists, unrecorded] = [draw(6) === 0, draw(4) === 0];
  const change = (step: Step, racing: boolean): Step => {
    if ("inner" in step) return { ...step, inner: step.inner.map((one) => change(one, racing)) };
    if (!("branches" in step)) return step;
    const races = step.kind !== "all";
    const branches = step.branches.map((steps) => steps.map((one) => change(one, racing || races)));
    if (races && !racing && unrecorded) {
      const kind = draw(2) === 0 ? "pause" : "failure";
      const last: Step = { site: -step.site, name: step.name, kind };
      if (draw(2) === 0) branches.splice(draw(branches.length + 1), 0, [last]);
      else branches[draw(branches.length)]!.push(last);
    }
    if (!races || !lists) return { ...step, branches };
    return { ...step, branches, list: draw(2) === 0 ? "before" : "inside" };
  };
  return program.map((step) => change(step, false));
}

/** Whether a wait is in a race over an array. */
export function racesWait(steps: readonly Step[], racing = false): boolean {
  return steps.some((step) => {
    if ("inner" in step) return racesWait(step.inner, racing);
    if (!("branches" in step)) return racing && WAITS.some((kind) => kind === step.kind);
    return step.branches.some((branch) => racesWait(branch, racing || step.list !== undefined));
  });
}

/** Whether the program has a step of this kind. */
export function has(steps: readonly Step[], kind: Step["kind"]): boolean {
  return steps.some(
    (step) =>
      step.kind === kind ||
      ("inner" in step && has(step.inner, kind)) ||
      ("branches" in step && step.branches.some((branch) => has(branch, kind))),
  );
}

/** Whether the handler is sure to make two effects of one name outside any other. The loser of a race may never make its calls. */
export function repeatsName(program: readonly Step[]): boolean {
  const namesIn = (steps: readonly Step[]): string[] =>
    steps.flatMap((step) => {
      if (step.kind === "all") return step.branches.flatMap(namesIn);
      return step.kind === "effect" ? [step.name] : [];
    });
  const names = namesIn(program);
  return new Set(names).size < names.length;
}
