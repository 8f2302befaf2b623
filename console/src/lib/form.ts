export interface Values {
  text(name: string): string;
  /** Without trimming, for passwords and payloads. */
  exact(name: string): string;
  all(name: string): string[];
}

/** A handler of `submit` that gets the values of the form. */
export const submitted = (handle: (values: Values) => void) => (event: Event) => {
  event.preventDefault();
  const data = new FormData(event.currentTarget as HTMLFormElement);
  const exact = (name: string) => String(data.get(name) ?? '');
  handle({ exact, text: (name) => exact(name).trim(), all: (name) => data.getAll(name).map(String) });
};

export const linesOf = (text: string) =>
  text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean);

/** Parses one pair per line. The error names the field `what`, and does not quote the line, which may be a secret. */
export function pairsOf(text: string, separator: string, what: string): Record<string, string> {
  const pairs = new Map<string, string>();
  for (const line of linesOf(text)) {
    const at = line.indexOf(separator);
    if (at < 1) throw new Error(`${what}: write each line as NAME${separator}VALUE.`);
    const name = line.slice(0, at).trim();
    if (pairs.has(name)) throw new Error(`${what}: "${name}" appears twice.`);
    pairs.set(name, line.slice(at + 1).trim());
  }
  return Object.fromEntries(pairs);
}
