import { z } from "zod";
import { explain } from "../why/explain.ts";
import { pageNumber, paged } from "./frame/paging.ts";
import { read, type Backend } from "./frame/route.ts";

const id = z.string().min(1).max(1_000);
const Filter = z.object({
  search: z.string().max(200).optional(),
  failed: z.boolean().optional(),
  slowerMs: z.number().optional(),
  page: pageNumber,
});
const LISTED = 1_000;

export const traceRoutes = ({ mesh }: Backend) => ({
  "traces/list": read(Filter, async ({ page, ...filter }, { signal }) =>
    paged(await mesh.traces.list({ ...filter, limit: LISTED, signal }), page),
  ),
  "traces/get": read(z.object({ id }), async (input, { signal }) => ({
    trace: await mesh.traces.get(input.id, { signal }),
  })),
  "traces/why": read(z.object({ id, graph: id.optional() }), (input, { signal }) =>
    explain(mesh, input.id, { graph: input.graph, signal }),
  ),
});
