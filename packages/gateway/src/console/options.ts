import { z } from "zod";

const options = z.strictObject({
  /** What programs on this machine may do, at a gateway without `callers`. */
  local: z.enum(["read", "write"]).default("read"),
  /** The `--server` of the commands that pages show. Credentials in it are not shown. */
  server: z.string().optional(),
  /** Gives a line that stands above every page. */
  notice: z.custom<() => string | undefined>((value) => typeof value === "function").optional(),
});

/** The console at `/console/`. It shows the whole mesh, so it is off by default. */
export const consoleOptions = z
  .union([z.boolean().transform((on) => on && options.parse({})), options])
  .default(false);
export type ConsoleOptions = z.output<typeof options>;
