import { testPage } from "../support/page.ts";

testPage("docs/security/roles.md", 1);
