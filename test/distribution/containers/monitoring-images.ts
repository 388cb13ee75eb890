import { join } from "node:path";
import { debianPackage, prometheusProgram } from "../../support/prometheus.ts";
import { buildRoot, type Images } from "./images.ts";

/* These stand in for the official images, and read their configuration where those do. */

export async function buildPrometheus({ base }: Images): Promise<string> {
  const prometheus = await prometheusProgram("prometheus");
  const entry = 'ENTRYPOINT ["prometheus", "--config.file=/etc/prometheus/prometheus.yml"]';
  await buildRoot(`${base}-prometheus`, { prometheus }, [entry]);
  return `${base}-prometheus`;
}

export async function buildAlertmanager({ base }: Images): Promise<string> {
  const folder = await debianPackage("prometheus-alertmanager");
  const alertmanager = join(folder, "usr", "bin", "prometheus-alertmanager");
  // Debian's build does not hold its templates.
  const templates = ["default", "email"]
    .map((name) => `/usr/share/prometheus/alertmanager/${name}.tmpl`)
    .map((path) => [path, join(folder, path)] as const);
  const entry = 'ENTRYPOINT ["alertmanager", "--config.file=/etc/alertmanager/alertmanager.yml"]';
  await buildRoot(`${base}-alertmanager`, { alertmanager }, [entry], Object.fromEntries(templates));
  return `${base}-alertmanager`;
}
