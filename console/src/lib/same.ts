const withSortedKeys = (_: string, value: unknown) =>
  value && typeof value === 'object' && !Array.isArray(value)
    ? Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
    : value;

/** Compares JSON values. The API returns the keys of a map in any order. */
export const isSame = (one: unknown, other: unknown) =>
  JSON.stringify(one, withSortedKeys) === JSON.stringify(other, withSortedKeys);
