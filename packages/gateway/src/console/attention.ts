import { z } from "zod";
import { pageNumber, paged } from "./frame/paging.ts";
import { read, write, type Backend } from "./frame/route.ts";

export const attentionRoutes = ({ mesh }: Backend) => ({
  "attention/halts": read(z.object({ page: pageNumber }), ({ page }) => paged(mesh.halts().map(({ agent = "*" }) => ({ target: agent })), page)),
  "attention/resume": write(
    z.object({ target: z.string() }),
    ({ target }) => target,
    async ({ target }) => void (await mesh.resume(target)),
  ),
});
