import { answer, api } from './client';

export const readWakes = (app: string, signal?: AbortSignal) =>
  answer(api.GET('/v1/wake/services', { params: { query: { app } }, signal }));
