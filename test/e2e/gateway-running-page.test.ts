import { testPage } from "../support/page.ts";

testPage("docs/gateway/running.md", 1, { fragments: 1 });
