/** True if a subject matches a pattern. A wildcard in the subject counts as an ordinary token. */
export function subjectMatches(pattern: string, subject: string): boolean {
  if (pattern === subject) return true;
  const [parts, tokens] = [pattern.split("."), subject.split(".")];
  const fits =
    parts.at(-1) === ">" ? tokens.length >= parts.length : tokens.length === parts.length;
  return fits && parts.every((part, i) => part === "*" || part === ">" || part === tokens[i]);
}
