import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import {
  chownSync,
  copyFileSync,
  existsSync,
  lstatSync,
  readFileSync,
  readdirSync,
  writeFileSync,
} from "node:fs";

/*
 * `node secure-setup.mjs <roles file> <broker>…`, the service `setup` of the secured Compose files: makes the authority in /authority, the
 * brokers' configuration in /broker, and credentials in each /secrets/<role>. It keeps what is there, so a revocation lasts.
 */
const USER = 1000;
// The first is the command in a project's image, and the second that in the repository's.
const CLI = ["node_modules/.bin/plexus", "plexus"].find((path) => existsSync(path));
const [rolesFile, ...brokers] = process.argv.slice(2);
const roles = readdirSync("/secrets");

// New volumes are root's, and keys that a restore has copied in may be anybody's.
for (const volume of ["/authority", "/broker", ...roles.map((role) => `/secrets/${role}`)]) {
  giveToUser(volume);
}
process.setgroups([]);
process.setgid(USER);
process.setuid(USER);

if (existsSync("/authority/authority.json")) auth("role", "add", rolesFile, "--offline");
else auth("init", rolesFile, "--resolver-dir", "/data/accounts");
copyFileSync("/authority/broker.conf", "/broker/broker.conf");

if (!existsSync("/broker/routes.conf")) {
  const password = randomBytes(32).toString("hex");
  const routes = brokers.map((broker) => `nats://route:${password}@${broker}:6222`);
  writeFileSync(
    "/broker/routes.conf",
    `authorization { user: route, password: "${password}" }\nroutes: ${JSON.stringify(routes)}\n`,
  );
}

// After a restore no role has its file. A revoked one gets none, but for `admin`, which restores.
const { principals } = JSON.parse(readFileSync("/authority/authority.json", "utf8"));
const revoked = new Set(principals.filter((one) => one.logins.length === 0).map((one) => one.name));
for (const role of roles) {
  const file = `/secrets/${role}/plexus.creds`;
  if (existsSync(file)) continue;
  if (role !== "admin" && revoked.has(role)) console.log(`${role} stays revoked.`);
  else auth("issue", role, "--role", role, "--out", file, "--offline");
}

function giveToUser(path) {
  const found = lstatSync(path);
  if (found.isDirectory() && found.uid !== USER) {
    chownSync(path, 0, 0); // without its capabilities, root may list only its own folders
    for (const name of readdirSync(path)) giveToUser(`${path}/${name}`);
  }
  chownSync(path, USER, USER);
}

function auth(...words) {
  const { status } = spawnSync(process.execPath, [CLI, "auth", ...words], {
    stdio: ["ignore", "ignore", "inherit"],
  });
  if (status !== 0) process.exit(status ?? 1);
  console.log(`done: plexus auth ${words.join(" ")}`);
}
