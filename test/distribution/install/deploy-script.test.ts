import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, globSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const SCRIPT = join(
  import.meta.dirname,
  "../../../packages/bundle/templates/tickets/production/deploy.sh",
);

/**
 * Stands in for Docker, so that any command can fail: those that match the pattern `$FAILS` do. Each
 * container is a file in `running`. containers/production.test.ts runs the script on a real engine.
 */
const DOCKER = `#!/bin/sh
case "$*" in $FAILS) exit 1 ;; esac
cd running
[ "$1" != compose ] || shift 3
case "$*" in
  "ps --all -q"*) shift 3; ls | grep "^$1" ;;
  *--scale*) while [ "$(ls desk-* | wc -l)" -lt "\${6#*=}" ]; do : "$(mktemp desk-$RELEASE-XXXX)"; done ;;
  *Health*) echo healthy ;;
  *Config.Image*) echo "shop-\${4%%-*}" ;;
  inspect*) echo sha256:1 ;;
  rm*) shift; rm "$@" ;;
esac
`;

function project() {
  const path = mkdtempSync(join(tmpdir(), "plexus-deploy-"));
  onTestFinished(() => rmSync(path, { recursive: true }));
  writeFileSync(join(path, "docker"), DOCKER, { mode: 0o755 });
  mkdirSync(join(path, "running"));
  for (const name of ["setup", "authority", "prune", "monitor", "desk-1-a", "desk-1-b"])
    writeFileSync(join(path, "running", name), "");
  const PATH = `${path}${delimiter}${process.env["PATH"]}`;
  return {
    removeByHand: (release: string) =>
      globSync(join(path, "running", `desk-${release}-*`)).forEach((file) => rmSync(file)),
    deploy: (RELEASE: string, FAILS = "") =>
      spawnSync("sh", [SCRIPT, "desk"], {
        cwd: path,
        env: { PATH, RELEASE, FAILS },
        encoding: "utf8",
      }),
    /** The release of each container of the agent. */
    releases: () => readdirSync(join(path, "running")).flatMap((name) => name.split("-")[1] ?? []),
  };
}

test.for(["stop *", "rm *", "* up -d --no-deps setup *"])(
  "a deploy that is run again after `%s` has failed keeps the number of replicas",
  (fails) => {
    const { deploy, releases } = project();
    expect(deploy("2", fails).stderr).toContain("Run this command again.");
    expect(deploy("3").status).toBe(0);
    expect(releases()).toEqual(["3", "3"]);
  },
);

test("a deploy keeps the old containers of an unfinished one whose new containers are gone", () => {
  const { deploy, releases, removeByHand } = project();
  deploy("2", "stop *");
  removeByHand("2");
  expect(deploy("3").status).toBe(0);
  expect(releases()).toEqual(["3", "3"]);
});

test("a deploy goes through although Docker has dropped the image of the running containers", () => {
  const { deploy, releases } = project();
  expect(deploy("2", "tag sha256:*").status).toBe(0);
  expect(releases()).toEqual(["2", "2"]);
});

test("a deploy that finds no image at all gives the command that builds one", () => {
  const { deploy, releases } = project();
  expect(deploy("2", "tag *").stderr).toContain("compose.production.yaml build desk");
  expect(releases()).toEqual(["1", "1"]);
});
