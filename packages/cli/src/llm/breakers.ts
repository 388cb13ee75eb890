import { closeBreaker, readHealth, type HealthReport } from "@plexus/llm";
import { MeshError, quote } from "@plexus/core";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["MODEL", "KEY", "BREAKER", "LEFT ALONE FOR"];

/** `plexus llm breakers` */
export function llmBreakersCommand(): Command {
  return meshCommand("breakers", "show which models and services are blocked or paused")
    .option("--close <model>", "let the agents call this model or service again now")
    .addHelpText(
      "after",
      '\nLists only models and shared services whose breaker has ever opened, or whose provider has just asked for a pause or refused the key, the account or the model. KEY tells API keys apart, and is "service" for a breaker(). With --json: one array.',
    )
    .inspectAction(async (mesh, { close, ...options }: MeshOptions & { close?: string }) => {
      if (close !== undefined) {
        const tripped = (await readHealth(mesh)).filter(({ model }) => model === close);
        if (tripped.length === 0)
          throw new MeshError("INVALID_INPUT", `No breaker of ${quote(close)} has tripped.`);
        for (const one of tripped) await closeBreaker(mesh, one);
      }
      const reports = await readHealth(mesh);
      if (options.json) printJson(reports);
      else if (reports.length === 0) print(`Nothing has tripped in mesh ${mesh.mesh}.`);
      else printTable(HEADER, reports.map(cells), { wrap: ["MODEL"] });
    });
}

function cells({ model, key, breaker, by, coolingMs, locked }: HealthReport): string[] {
  const shown = {
    closed: paint("green", "closed"),
    open: paint("red", "open"),
    probing: paint("yellow", `half-open, tried by ${by}`),
  };
  const pause = coolingMs === undefined ? "-" : `${coolingMs} ms when told`;
  return [
    paint("bold", model),
    key,
    locked ? paint("red", `locked: ${locked}`) : shown[breaker],
    locked ? "up to a minute" : pause,
  ];
}
