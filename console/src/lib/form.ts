export interface Values {
  text(name: string): string;
  all(name: string): string[];
}

/** A handler of `submit` that gets the values of the form. */
export const submitted = (handle: (values: Values) => void) => (event: Event) => {
  event.preventDefault();
  const data = new FormData(event.currentTarget as HTMLFormElement);
  handle({ text: (name) => String(data.get(name) ?? '').trim(), all: (name) => data.getAll(name).map(String) });
};
