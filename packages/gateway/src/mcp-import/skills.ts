import type { Client } from "@modelcontextprotocol/client";
import {
  SkillVerificationError,
  SkillsClient,
  type Skill,
} from "@modelcontextprotocol/client/ext/skills";
import { MAX_TIMER_MS, MeshError, didYouMean, quote } from "@plexus/core";
import { z } from "zod";
import { reasonOf, tidy } from "../imports/guard.ts";
import type { Remote } from "../imports/remote.ts";

const MANIFEST = "SKILL.md";
const SkillQuery = z.object({
  skill: z.string().describe("Its uri, as skills_list gives it"),
  file: z.string().default(MANIFEST),
});

/** Offers a server's skills as two capabilities. A file is fetched on demand, and verified against the server's listing. */
export function skillCapabilities(
  client: Client,
  track: <T>(call: Promise<T>) => Promise<T>,
): Remote["capabilities"] {
  const skills = new SkillsClient(client, { skipInvalid: true });
  if (!skills.supported) throw new Error("it offers no skills. Remove the option skills.");
  const list = async (signal: AbortSignal) =>
    (await skills.list({}, { signal, timeout: MAX_TIMER_MS })).skills;

  async function read({ skill: uri, file }: z.output<typeof SkillQuery>, signal: AbortSignal) {
    const skill = find(await list(signal), uri);
    const options = { signal, timeout: MAX_TIMER_MS };
    try {
      const manifest = await skills.read(skill, MANIFEST, options); // if the manifest fails verification, no file of the skill is trusted
      const { text, bytes, verified } =
        file === MANIFEST ? manifest : await skills.read(skill, file, options);
      return text === undefined ? { bytes, verified } : { text, verified };
    } catch (error) {
      throw error instanceof SkillVerificationError
        ? new MeshError("AGENT_FAILED", reasonOf(error))
        : error;
    }
  }

  const common = { idempotent: true, output: z.unknown() };
  return {
    skills_list: {
      ...common,
      description: "Lists skills: instructions for kinds of work.",
      input: z.object({}).default({}),
      run: async (_, signal) =>
        (await track(list(signal))).map(({ uri, frontmatter: { name, description } }) => ({
          uri,
          name,
          description,
        })),
    },
    skills_read: {
      ...common,
      description: "Reads the instructions of a skill, or a file that they name.",
      input: SkillQuery,
      run: (input, signal) => track(read(SkillQuery.parse(input), signal)),
    },
  };
}

function find(skills: readonly Skill[], uri: string): Skill {
  const found = skills.find((one) => one.uri === uri);
  if (found) return found;
  const known = skills.map((one) => one.uri);
  throw new MeshError(
    "INVALID_INPUT",
    tidy(`There is no skill ${quote(uri)}.${didYouMean(uri, known)}`),
  );
}
