// Names that an app already uses, for the suggestions of forms.

import { CAMPAIGN } from '../lib/labels';
import { answer, api } from './client';

/** The keys of tags, or with `key` its values. */
export const tagNames = async (query: { app: string; key?: string; prefix: string }, signal: AbortSignal) =>
  (await answer(api.GET('/v1/tags', { params: { query }, signal }))).names;

export const usersByPrefix = async (app: string, prefix: string, signal: AbortSignal) =>
  (await answer(api.GET('/v1/aliases', { params: { query: { app, prefix, limit: 20 } }, signal }))).aliases;

export const savedAudiences = async (app: string, signal: AbortSignal) =>
  (await answer(api.GET('/v1/audiences', { params: { query: { app } }, signal }))).audiences;

/** The newest campaigns. */
export async function campaignNames(app: string, signal: AbortSignal): Promise<string[]> {
  const query = { app, key: CAMPAIGN, limit: 20 };
  const { campaigns } = await answer(api.GET('/v1/campaigns', { params: { query }, signal }));
  return campaigns.map(({ label }) => label.slice(CAMPAIGN.length + 1));
}

export async function declaredCategories(app: string, signal: AbortSignal): Promise<string[]> {
  const { sending } = await answer(api.GET('/v1/apps/{name}', { params: { path: { name: app } }, signal }));
  return sending?.categories?.match(/[^,\s]+/g) ?? [];
}
