/** Each page with its heading. `push` is one with the label for=all. */
export const pagesOf = (push: string) =>
  ({
    app: [
      ['', 'Overview'],
      ['pushes', 'Pushes'],
      ['?view=app', 'Overview'],
      [`pushes/${push}?terminal=old-10`, `Push ${push}`],
      ['campaigns', 'Campaigns'],
      ['campaigns/for=all?by=channel', 'for=all'],
      ['users?prefix=owner-tv-1', 'Users'],
      ['users/owner-tv-10', 'owner-tv-10'],
      ['terminals?audience=terminal:tv-10,old-10', 'Terminals'],
      ['terminals/tv-10', 'tv-10'],
      ['audiences', 'Audiences'],
      ['opt-outs?category=marketing', 'Opt-outs'],
      ['apps', 'Apps'],
      ['topics?topic=down/1/all', 'Topics'],
      ['rules', 'ACL rules'],
      ['events', 'Events'],
      ['wakes', 'Wake services'],
    ],
    cluster: [
      ['cluster', 'Cluster'],
      ['charts', 'Charts'],
    ],
    admin: [
      ['client', 'Live client'],
      ['logins', 'Logins'],
      ['bridges', 'Bridges'],
      ['tokens', 'Tokens'],
      ['webhooks', 'Webhooks'],
      ['audit', 'Audit log'],
    ],
  }) as const;
