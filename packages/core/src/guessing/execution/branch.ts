import { effectBody, handlerStart, outermostBranch } from "../../effects/handler-start.ts";
import { isLinkedWorker } from "./linked-frames.ts";

/** How many stack frames to capture: enough to reach from an effect's call to the `Promise.all` around it. */
const MAX_FRAMES = 64;
const HASH_LENGTH = 8;

/** The suffix of a complete branch path: the stack trace reached the handler's caller, so no outer index is missing. */
const WHOLE = ".$";

/** The position of the running code, read from V8's async stack trace (https://v8.dev/docs/stack-trace-api). */
export interface Trace {
  /** The indexes in the enclosing `Promise.all`, `allSettled` or `any` calls, innermost first: `2.0.$`. */
  readonly branch?: string | undefined;
  /** The hash of the file that awaits the innermost `Promise.all`. */
  readonly script?: string | undefined;
  /** The function that has been resumed is not the branch's own, but one that the branch awaits. */
  readonly inHelper?: boolean | undefined;
  /** The handler or an effect awaits the code neither directly nor through `Promise.all`. */
  readonly detached?: boolean;
  /** Within the innermost branch, a library has just called the code, awaits it, or only wraps a call of the handler. */
  readonly library?: "calls" | "awaits" | "wraps" | undefined;
  /** A library has called the code by itself, with none of the application's code below it on the stack. */
  readonly isResumedByLibrary?: boolean;
  /** No chain of `await`s leads from the handler to the code, as in a queue. */
  readonly inQueue?: boolean;
}

export function currentTrace(): Trace {
  return readStack(traceOf);
}

/** The `branch` of {@link currentTrace}. It costs less, because it reads no names of files or functions outside `Promise.all`. */
export function currentBranch(): string | undefined {
  return readStack(branchOf, currentBranch);
}

/** Whether the async stack trace leads to the handler, or to an effect's function. */
export function isAwaited(): boolean {
  const names = readStack((frames) => frames.map((frame) => frame.getFunctionName()));
  return names.some((name) => ENDS.has(name) || name === effectBody.name);
}

/** Returns the application's stack frames from the running code up to its handler. */
export function handlerFrames(below?: (...args: never[]) => unknown): NodeJS.CallSite[] {
  return readStack((frames) => {
    const end = frames.findIndex((frame) => ENDS.has(frame.getFunctionName()));
    return (end < 0 ? frames : frames.slice(0, end)).filter(isOfApplication);
  }, below);
}

/** Returns the positions of the `await`s that lead from the handler to the caller, innermost first. A recursive function counts once. */
export function awaitPositions(): string {
  const positions = new Map<string, string>();
  for (const frame of handlerFrames()) {
    const within = `${frame.getFileName()}:${frame.getEnclosingLineNumber()}:${frame.getEnclosingColumnNumber()}`;
    if (frame.isAsync() && !positions.has(within)) positions.set(within, positionOf(frame));
  }
  return [...positions.values()].join("");
}

/** Returns the positions of the code that has called `callee`, and of its caller. */
export function callerPosition(callee: (...args: never[]) => unknown): string {
  return handlerFrames(callee).slice(0, 2).map(positionOf).join("");
}

const isOfApplication = (frame: NodeJS.CallSite): boolean =>
  !/^$|^node:|node_modules/.test(frame.getFileName() ?? "");

/** Lines count from the start of the function, so that an edit elsewhere in the file does not change them. */
const positionOf = (frame: NodeJS.CallSite): string =>
  ` ${frame.getLineNumber()! - frame.getEnclosingLineNumber()!}:${frame.getColumnNumber()};`;

function branchOf(frames: NodeJS.CallSite[]): string | undefined {
  return frames.some((frame) => frame.getPromiseIndex() !== null)
    ? traceOf(frames).branch
    : undefined;
}

/** @param below the function whose caller is the first frame */
function readStack<T>(
  read: (frames: NodeJS.CallSite[]) => T,
  below: (...args: never[]) => unknown = readStack,
): T {
  // oxlint-disable-next-line typescript/unbound-method -- it is only put back
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: T } = {};
  try {
    Error.stackTraceLimit = MAX_FRAMES;
    Error.prepareStackTrace = (_, frames) => read(frames);
    Error.captureStackTrace(holder, below);
    return holder.stack!;
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
    Error.stackTraceLimit = stackTraceLimit;
  }
}

const ENDS = new Set<string | null>([outermostBranch.name, handlerStart.name]);

function traceOf(frames: NodeJS.CallSite[]): Trace {
  const end = frames.findIndex((frame) => ENDS.has(frame.getFunctionName()));
  const own = end < 0 ? frames : frames.slice(0, end);
  const indexes = own.flatMap((frame) => frame.getPromiseIndex() ?? []).join(".");
  const inner = own.findIndex(
    (frame) => frame.getPromiseIndex() !== null || frame.getFunctionName() === effectBody.name,
  );
  const library = roleOfLibrary(inner < 0 ? own : own.slice(0, inner), end >= 0 || inner >= 0);
  const isResumedByLibrary = library === "calls" && isInLibrary(resumedFrame(own));
  if (indexes)
    return {
      branch: end >= 0 ? indexes + WHOLE : indexes,
      library,
      isResumedByLibrary,
      script: own
        .find((frame, at) => at > inner && frame.getFileName())
        ?.getScriptHash()
        .slice(0, HASH_LENGTH),
      inHelper: own[inner - 1]?.isAsync(),
    };
  const inQueue = end < 0 && inner < 0;
  return { detached: inQueue || library !== undefined, inQueue, library, isResumedByLibrary };
}

/** A pool starts an item by itself, whereas a library for retries or tracing is called by code that the handler awaits. */
function roleOfLibrary(frames: NodeJS.CallSite[], hasEnd: boolean): Trace["library"] {
  const foreign = frames.filter(isInLibrary);
  if (foreign.length === 0) return undefined;
  if (foreign[0]!.isAsync()) return "awaits";
  if (!hasEnd || isInLibrary(resumedFrame(frames))) return "calls";
  return foreign.at(-1)!.isAsync() ? "awaits" : "wraps";
}

function resumedFrame(frames: NodeJS.CallSite[]): NodeJS.CallSite {
  return frames.findLast(
    (frame) => !frame.isAsync() && frame.getFileName()?.startsWith("node:") === false,
  )!;
}

/** A library may run many branches whose stack traces all lead to the handler, as p-map does. */
function isInLibrary(frame: NodeJS.CallSite): boolean {
  const file = frame.getFileName();
  const path = file?.includes("node_modules") ? file.split(/[/\\]/) : [];
  const at = path.lastIndexOf("node_modules");
  return at < 0 ? isLinkedWorker(frame) : !/^@?plexus$/.test(path[at + 1]!);
}

/** Whether a list of `Promise.all` indexes is complete. */
export function isWhole(branch: string | undefined): boolean {
  return branch?.endsWith(WHOLE) === true;
}

/** Returns a branch's `Promise.all` indexes, such as `2.0`, without the `.$` suffix that marks the list as complete. */
export function indexesOf(branch: string | undefined): string | undefined {
  return branch?.endsWith(WHOLE) ? branch.slice(0, -WHOLE.length) : branch;
}

/** Whether two lists of `Promise.all` indexes may name the same branch. A stack trace can be cut short, and so lack outer indexes. */
export function mayBeOneBranch(one: string | undefined, other: string | undefined): boolean {
  if (one === undefined || other === undefined) return true;
  return `${one}.`.startsWith(`${other}.`) || `${other}.`.startsWith(`${one}.`);
}

const depthOf = (branch: string) => indexesOf(branch)!.split(".").length;

/** Whether two lists of `Promise.all` indexes name different branches of the same depth. */
export function areSiblings(one: string | undefined, other: string | undefined): boolean {
  return !mayBeOneBranch(one, other) && depthOf(one!) === depthOf(other!);
}
