import { join } from "node:path";
import { conversation } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { expect, inject, test } from "vitest";
import { silent, upTo } from "../../support/mesh.ts";
import { photo } from "../../support/photos.ts";
import { sized } from "../../support/size.ts";
import { Container } from "./container.ts";

const images = inject("images");
const TURNS = sized(30, 200);

test.skipIf(images === undefined)(
  `a host with 512 MiB answers ${TURNS} photos of 3 MB that arrive at once, with one model call each`,
  { timeout: sized(180_000, 900_000) },
  async ({ annotate }) => {
    await using broker = await startBroker();
    await using provider = await startModelServer({ latency: 2_000 });
    await using host = await Container.start({
      image: images!.plexus,
      command: ["agents/viewer.ts"],
      mounts: { [join(import.meta.dirname, "agents")]: "/plexus/agents" },
      env: { PLEXUS_SERVERS: broker.url, PROVIDER: provider.url },
      onHost: true,
      memoryBytes: 512 * 1024 * 1024,
      until: /^ready/,
    });
    await using mesh = await connect({ servers: broker.url, http: false, log: silent });
    const attachments = [photo(3e6)];

    const answered = Promise.all(
      upTo(TURNS).map(async (user) => {
        const chat = conversation(mesh, "viewer", "chat", { user: `user-${user}` });
        return (await chat.send("What is this?", { attachments }).result).status;
      }),
    );

    const died = host.ended().then((code) => `The host has ended with code ${code}.`);
    expect(await Promise.race([answered, died])).toEqual(upTo(TURNS).map(() => "completed"));
    expect(provider.calls.map(({ headers }) => Number(headers["content-length"]) > 4e6)).toEqual(
      upTo(TURNS).map(() => true),
    );
    expect(await host.stop(60)).toMatchObject({ code: 0 });
    await annotate(/peak.*/.exec(await host.output())![0]);
  },
);
