// Builds audience expressions. Values are always quoted, so that a user's text cannot change whom one selects.

type Operator = 'and' | 'or';

/** A selection of terminals. It fits wherever the API takes an `audience`. */
export class Audience {
  readonly #operator?: Operator;

  constructor(
    readonly expression: string,
    operator?: Operator,
  ) {
    this.#operator = operator;
  }

  intersect(other: Audience): Audience {
    return this.#join('and', other);
  }

  union(other: Audience): Audience {
    return this.#join('or', other);
  }

  except(other: Audience): Audience {
    return this.intersect(new Audience(`not ${other.#within('not')}`));
  }

  #join(operator: Operator, other: Audience): Audience {
    return new Audience(`${this.#within(operator)} ${operator} ${other.#within(operator)}`, operator);
  }

  // A chain of one operator stays flat, because the node limits nesting.
  #within(operator: Operator | 'not'): string {
    return this.#operator && this.#operator !== operator ? `(${this.expression})` : this.expression;
  }
}

/** Refuses a string or undefined from untyped code, which some methods would read as everybody. */
export function checked(audience: Audience): Audience {
  if (audience instanceof Audience) return audience;
  throw new TypeError("expected an audience, such as to.user(name) or to.expression('online')");
}

function quote(values: string[]): string {
  if (values.length === 0 || values.some((value) => typeof value !== 'string')) {
    throw new TypeError('an audience needs one or more strings');
  }
  return values.map((value) => `"${value.replace(/["\\]/g, '\\$&')}"`).join(',');
}

/** Checks a part that the syntax does not allow to quote. */
function bare(value: string | number, form: RegExp, expected: string): string {
  if (!form.test(String(value))) throw new TypeError(`expected ${expected}, not ${JSON.stringify(value)}`);
  return String(value);
}

export const to = {
  everyone: (): Audience => new Audience('all'),
  user: (...names: string[]): Audience => new Audience(`alias:${quote(names)}`),
  terminal: (...ids: string[]): Audience => new Audience(`terminal:${quote(ids)}`),
  tag: (key: string, ...values: string[]): Audience => new Audience(`tag:${quote([key])}=${quote(values)}`),
  hasTag: (key: string): Audience => new Audience(`has:${quote([key])}`),
  language: (...tags: string[]): Audience => new Audience(`language:${quote(tags)}`),
  zone: (...names: string[]): Audience => new Audience(`zone:${quote(names)}`),
  saved: (name: string): Audience => new Audience(`saved:${quote([name])}`),

  /** Like `user`, but a scheduled push selects the devices when it is due. */
  userWhenDue: (...names: string[]): Audience => new Audience(`user:${quote(names)}`),

  /** Compares a tag with a version (`2.3`) or a signed number (`+0.5`). */
  compare(key: string, relation: '<' | '<=' | '>=' | '>', bound: string): Audience {
    const comparison = bare(relation, /^[<>]=?$/, '<, <=, >= or >') + bare(bound, /^[\w.+-]+$/, 'a version or number');
    return new Audience(`tag:${quote([key])}${comparison}`);
  },

  /** Selects terminals by their status for a push. */
  status(state: 'pending' | 'delivered' | 'displayed' | 'opened', push: number): Audience {
    return new Audience(`${bare(state, /^[a-z-]+$/, 'a state')}:${bare(push, /^\d+$/, "a push's id")}`);
  },

  /** Selects terminals by their wake address. */
  address(kind: 'any' | 'native' | 'muted' | 'webpush' | 'fcm' | 'apns' | 'webhook'): Audience {
    return new Audience(`address:${bare(kind, /^[a-z]+$/, 'a kind of address')}`);
  },

  /** Selects all devices of the users of these terminals. */
  usersOf: (audience: Audience): Audience => new Audience(`users(${checked(audience).expression})`),

  /** Takes an expression as it is. Never build one from users' input. */
  expression: (text: string): Audience => new Audience(text, 'or'),
};
