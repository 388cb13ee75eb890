/** What packages that do not import the mesh may ask about the handler that is running. The mesh supplies the answers. */
export const runningHandler = {
  /** True if its request limits the money or the tokens for models. */
  hasModelBudget: (): boolean => false,
};
