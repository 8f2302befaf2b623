// Drafts live in the tab and templates in the browser, both by app.

import { login } from '../../api/token';
import { completed, isBlank, type Draft } from './draft';

const DRAFT = 'carillon.draft.';
const TEMPLATES = 'carillon.templates.';
/** Leaves room in the tab's storage for idempotency keys. */
const DRAFT_CHARS_MAX = 500_000;

/** Also holds the drafts that are too large to store. */
const drafts = new Map<string, Draft>();

/** A draft outlives an expired token, but not a logout. */
function forgetAfterLogout() {
  const { token, ended } = login.get();
  if (token || ended) return;
  drafts.clear();
  for (const key of Object.keys(sessionStorage)) if (key.startsWith(DRAFT)) sessionStorage.removeItem(key);
}
login.subscribe(forgetAfterLogout);
// The logout may have happened while this tab was closed or showed another site.
forgetAfterLogout();

function read(storage: Storage, key: string): object {
  try {
    return JSON.parse(storage.getItem(key) ?? '') ?? {};
  } catch {
    return {};
  }
}

function write(storage: Storage, key: string, json: string): boolean {
  try {
    storage.setItem(key, json);
    return true;
  } catch {
    return false;
  }
}

export const loadDraft = (app: string): Draft => drafts.get(app) ?? completed(read(sessionStorage, DRAFT + app));

/** Returns whether the draft will survive a reload. */
export function saveDraft(app: string, draft: Draft): boolean {
  drafts.set(app, draft);
  sessionStorage.removeItem(DRAFT + app);
  if (isBlank(draft)) return true;
  const json = JSON.stringify(draft);
  return json.length <= DRAFT_CHARS_MAX && write(sessionStorage, DRAFT + app, json);
}

export const loadTemplates = (app: string): Map<string, Draft> =>
  new Map(Object.entries(read(localStorage, TEMPLATES + app)).map(([name, draft]) => [name, completed(draft)]));

/** Saves a template, or removes it if there is no draft. */
export function setTemplate(app: string, name: string, draft?: Draft): void {
  const templates = loadTemplates(app);
  if (draft) templates.set(name, { ...draft, at: '', replaces: '' });
  else templates.delete(name);
  if (!write(localStorage, TEMPLATES + app, JSON.stringify(Object.fromEntries(templates))))
    throw new Error('The browser has no room for this template. Remove another one, or shorten the message.');
}
