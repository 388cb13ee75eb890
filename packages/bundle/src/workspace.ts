// Versioned files that many agents edit at once. `mesh.workspace()` opens them.
export {
  checkoutTree,
  exportToGit,
  importTree,
  modelMerge,
  readFindings,
  recordFinding,
  Workspace,
  workspaceEditor,
} from "@plexus/workspace";
export { Workspaces } from "@plexus/core";
// oxfmt-ignore
export type {
  BlameLine, CheckoutReport, CheckResult, CommitOptions, CommitResult, EditorEvent, EditorOptions,
  EditorTool, ExplainedClash, FileDiff, GitReport, ImportOptions, ImportReport, MergeInput,
  MergeModels, MergeProof, ModelMergeOptions, NewFinding, SemanticMerge, StoredCommit,
  StrategyOption, TransactOptions, TreeTest, WorkspaceConflict, WorkspaceContent, WorkspaceEditor,
  WorkspaceFile, WorkspaceFinding, WorkspaceSubscription, WorkspaceTransaction, WorkspaceTree,
  WorkspaceUpdate, WriteOptions,
} from "@plexus/workspace";
export type {
  Ballot,
  Clash,
  ConflictDetected,
  ConflictResolved,
  Decision,
  StrategyName,
  StrategyRule,
} from "@plexus/core";
