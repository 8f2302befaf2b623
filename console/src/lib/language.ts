const names = new Intl.DisplayNames('en', { type: 'language', languageDisplay: 'standard' });

/** The English name of a language tag, or the tag if the browser knows none. */
export function languageName(tag: string): string {
  if (!tag || tag === 'default') return 'Default';
  try {
    return names.of(tag) ?? tag;
  } catch {
    return tag;
  }
}

/** Spells `PT_br` as `pt-BR`. Unlike `Intl`, it replaces no code with another, which terminals might not have. */
export function parseLanguage(text: string): string {
  const tag = text.trim().toLowerCase().replaceAll('_', '-');
  if (!/^[a-z]{2,3}(-[a-z\d]{1,8})*$/.test(tag)) throw new Error('Enter a language tag, such as es or pt-BR.');
  return tag.replace(/-[a-z]([a-z]\b|(?=[a-z]{3}\b))/g, (start) => start.toUpperCase());
}
