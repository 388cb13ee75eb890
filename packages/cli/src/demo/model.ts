import { asUsage } from "../terminal/exit-codes.ts";

/** The model that the environment names, in words. Throws a usage error if it names one incompletely. */
export async function describeModel(): Promise<string> {
  const { environmentGroups } = await import("@plexus/llm");
  const [group] = Object.values(asUsage(() => environmentGroups(process.env)));
  const { model, provider, baseUrl } = group!.deployments[0]!;
  return `model ${model} at ${baseUrl ?? provider}`;
}
