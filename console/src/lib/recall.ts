import { count } from './format';

/** The level from which terminals are told of a recall. */
const NOTICES_LEVEL = 8;

/** What a recall does to the notifications that were already delivered, in a cluster at `level`. */
export const recallInWords = (delivered: string, level: number): string =>
  level >= NOTICES_LEVEL
    ? `Apps that use a Carillon library remove the notifications that were already delivered (${count(delivered)}) when they next connect or fetch their inbox. Other apps keep them.`
    : `The notifications that were already delivered (${count(delivered)}) stay, because the cluster is below level ${NOTICES_LEVEL}.`;
