import {
  currentWork,
  errorFields,
  isError,
  isMeshError,
  isPlainObject,
  traceOrigin,
  withoutControls,
  withoutSecrets,
} from "@plexus/core";
import { pino } from "pino";
import { fromEnvironment, wrongVariable } from "./environment.ts";

/** The part of pino that Plexus uses; any logger with these members will do. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
  child(fields: object): Logger;
}

/** Limits the depth of fields, which can form a cycle. */
const MAX_DEPTH = 6;

/** Creates a logger that writes JSON lines to stderr at PLEXUS_LOG_LEVEL (default `warn`). Throws `INVALID_INPUT` for a bad level. */
export function createLogger(fields: object): Logger {
  const wanted = fromEnvironment("PLEXUS_LOG_LEVEL") ?? "warn";
  const level = wanted.toLowerCase();
  const levels = [...Object.keys(pino.levels.values), "silent"];
  if (!levels.includes(level)) {
    throw wrongVariable("PLEXUS_LOG_LEVEL", wanted, `one of ${levels.join(", ")}`);
  }
  return pino(
    {
      level,
      base: fields,
      mixin: (_line, _level, log) =>
        "trace" in log.bindings() ? {} : { trace: traceOrigin(currentWork()).trace },
      // pino applies these in this order. Only a serializer also sees the fields of a child logger.
      formatters: { log: ({ err, ...others }) => ({ ...(cleaned(others) as object), err }) },
      serializers: { err: described, msg: cleaned },
      hooks: { streamWrite: (line) => `${withoutControls(line.trimEnd())}\n` },
    },
    pino.destination({ dest: 2, sync: true }),
  );
}

/** Copies a field of a log line without secrets, and describes each error in it. */
function cleaned(value: unknown, depth = 0): unknown {
  if (typeof value === "string") return withoutSecrets(value);
  if (isError(value)) return described(value, depth);
  if (!Array.isArray(value) && !isPlainObject(value)) return value;
  if (depth > MAX_DEPTH) return "[nested]";
  if (Array.isArray(value)) return value.map((item) => cleaned(item, depth + 1));
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, cleaned(item, depth + 1)]),
  );
}

/** Serializes the listed fields of a thrown value. Never throws, although reading the value may. */
function described(error: unknown, depth = 0): unknown {
  try {
    if (typeof error !== "object" || error === null) return cleaned(error);
    if (!isError(error)) return errorFields(error);
    const { type, message, stack } = pino.stdSerializers.err(error); // these include the causes
    const { cause } = error;
    const wraps = isMeshError(error) && isError(cause) && error.message.includes(cause.message);
    return {
      type,
      ...errorFields(error),
      message: withoutSecrets(wraps ? error.message : message),
      stack: withoutSecrets(stack),
      ...(isMeshError(error) && { details: cleaned(error.details, depth + 1) }),
    };
  } catch {
    return { message: "it cannot be described" };
  }
}
