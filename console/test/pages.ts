/** Each page with its heading. `push` is one with the label for=all. */
export const pagesOf = (push: string) =>
  ({
    app: [
      ['', 'Overview'],
      ['pushes', 'Pushes'],
      [`pushes/${push}?terminal=old-10`, `Push ${push}`],
      ['campaigns/for=all', 'for=all'],
      ['terminals?audience=terminal:tv-10,old-10', 'Terminals'],
      ['terminals/tv-10', 'tv-10'],
      ['apps', 'Apps'],
    ],
    cluster: [['cluster', 'Cluster']],
    admin: [
      ['tokens', 'Tokens'],
      ['webhooks', 'Webhooks'],
      ['audit', 'Audit log'],
    ],
  }) as const;
