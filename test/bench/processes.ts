import { readFileSync, readdirSync } from "node:fs";

/** Clock ticks of /proc/<pid>/stat: 100 a second on Linux, whatever the kernel's own rate. */
const TICKS_PER_SECOND = 100;

/** CPU time of a process, user and system (Linux). */
export const cpuSeconds = (pid: number): number => secondsAt(pid, 11);

/** The same for the children of a process that have ended. */
export const childrenCpuSeconds = (pid: number): number => secondsAt(pid, 13);

function secondsAt(pid: number, field: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" "); // the name before it may hold spaces
  return (Number(fields[field]) + Number(fields[field + 1])) / TICKS_PER_SECOND;
}

/** CPU time of a process's living threads, exact enough for work of a millisecond (Linux). */
export function exactCpuMs(pid: number): number {
  const nanosecondsOf = (thread: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8"));
  return readdirSync(`/proc/${pid}/task`).reduce((sum, one) => sum + nanosecondsOf(one), 0) / 1e6;
}

/** The most memory that a process has had resident (Linux). */
export function peakMegabytes(pid: number): number {
  return (
    (Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) * 1_024) / 1e6
  );
}
