/** The level from which a cluster has users' records, the overview, templates and variants. */
export const USERS_LEVEL = 9;
