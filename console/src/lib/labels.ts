import { pair, unquote } from './audience';

/** The key of the label that names a campaign. Only its totals outlive the pushes. */
export const CAMPAIGN = 'campaign';

const QUOTED = String.raw`"(?:\\.|[^"\\])*"`;
const LABEL = new RegExp(String.raw`\s*(${QUOTED}|[^=,]*)\s*(?:=\s*(${QUOTED}|[^,]*))?\s*(?:,|$)`, 'g');

export const formatLabels = (labels: Record<string, string>) =>
  Object.entries(labels)
    .map((label) => pair(...label))
    .join(', ');

/** The labels of `a=b, c="d, e"`. Throws what is wrong with them. */
export function parseLabels(text: string): Record<string, string> {
  const labels = new Map<string, string>();
  for (const [whole, ...parts] of text.matchAll(LABEL)) {
    const label = whole.replace(/,$/, '').trim();
    if (!label) continue;
    const [key, value] = parts.map((part = '') => unquote(part.trim()));
    if (!key || !value) throw new Error(`Labels: write "${label}" as key=value.`);
    if (labels.has(key)) throw new Error(`Labels: "${key}" appears twice, but a push has only one value for each key.`);
    labels.set(key, value);
  }
  return Object.fromEntries(labels);
}
