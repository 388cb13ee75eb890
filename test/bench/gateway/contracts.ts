import { agent, topic } from "@plexus/core";
import { z } from "zod";

const Note = z.object({ text: z.string() });
export const Echo = agent("echo", { capabilities: { echo: { input: Note, output: Note } } });
export const News = topic("news", { schema: Note, durable: true });
