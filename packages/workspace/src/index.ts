export { LocalWorkspaces } from "./local-workspaces.ts";
export type {
  ContentStore,
  RecordedCommand,
  WorkspaceMesh,
  WorkspaceRecords,
} from "./base/mesh-port.ts";
export { MAX_CONTENT, nameOf } from "./base/content-name.ts";
export type { ContentName } from "./base/content-name.ts";
export type { WorkspaceContent, WorkspaceFile, WorkspaceTree } from "./base/files.ts";
export { Workspace } from "./client/workspace.ts";
export type { WorkspaceOptions, WorkspaceSubscription, WriteOptions } from "./client/workspace.ts";
export type { TransactOptions } from "./client/retry.ts";
export type { CommitOptions, CommitResult, WorkspaceConflict } from "./client/committer.ts";
export type {
  ExplainedClash,
  MergeInput,
  SemanticMerge,
  StrategyOption,
} from "./client/conflict.ts";
export type { WorkspaceTransaction, WorkspaceUpdate } from "./client/transaction.ts";
export type { StoredCommit } from "./journal/journal.ts";
export type { BlameLine, FileDiff } from "./journal/history.ts";
export { checkoutTree } from "./directories/checkout.ts";
export type { CheckoutReport } from "./directories/checkout.ts";
export { exportToGit } from "./directories/git.ts";
export type { GitReport } from "./directories/git.ts";
export { importTree } from "./directories/import.ts";
export type { ImportOptions, ImportReport } from "./directories/import.ts";
export { workspaceEditor, type WorkspaceEditor } from "./editing/editor.ts";
export type { EditorEvent, EditorOptions } from "./editing/editor-state.ts";
export type { EditorTool } from "./editing/tool.ts";
export { readFindings, recordFinding } from "./editing/findings.ts";
export type { CheckResult, NewFinding, TreeTest, WorkspaceFinding } from "./editing/findings.ts";
export { modelMerge } from "./editing/model-merge.ts";
export type { MergeModels, MergeProof, ModelMergeOptions } from "./editing/model-merge.ts";
export { git, gitBytes } from "./directories/git-command.ts";
export { writeGitCommits, type GitFile } from "./directories/git-commits.ts";
export { mergeLines, textOf } from "./base/text-merge.ts";
export { repairToolInput } from "./editing/tool.ts";
export { pathOf as editorPath } from "./editing/paths.ts";
