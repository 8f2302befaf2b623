import { campaignNames, savedAudiences, tagNames, usersByPrefix } from '../api/names';
import { inputsOf, newCondition, TESTS, type Condition, type Subject } from '../lib/conditions';
import { useSettled } from '../lib/hooks';
import { usePoll } from '../lib/poll';
import { useSession } from '../lib/session';
import { SERVICES } from '../lib/wakes';
import { Field, Select, type Options } from './Field';
import { IconButton } from './Icon';

const SUBJECTS: Record<Subject, { name: string; placeholder?: string }> = {
  tag: { name: 'Tag', placeholder: 'Value' },
  language: { name: 'Language', placeholder: 'Such as es' },
  zone: { name: 'Time zone', placeholder: 'Europe/Berlin' },
  user: { name: 'User', placeholder: 'Name' },
  address: { name: 'Wake address' },
  seen: { name: 'Last seen' },
  campaign: { name: 'Campaign', placeholder: 'Name' },
  saved: { name: 'Saved audience', placeholder: 'Name' },
  presence: { name: 'Connection' },
  all: { name: 'All terminals' },
  expression: { name: 'Expression', placeholder: 'sample:0-5%' },
};

const NOT_IN_SAVED = ['saved', 'presence'];

const ADDRESSES: Options = [
  ['', 'Choose…'],
  ['any', 'Any address'],
  ...Object.entries(SERVICES),
  ['native', 'Native'],
  ['muted', 'Muted'],
];

const SEEN_DAYS_MAX = 90;

interface Props {
  label: string;
  condition: Condition;
  isSaved?: boolean;
  onChange: (condition: Condition) => void;
  onRemove: () => void;
}

export function ConditionRow({ label, condition, isSaved, onChange, onRemove }: Props) {
  const { subject, test, key } = condition;
  const { hasKey, isList, values } = inputsOf(condition);
  const change = (changes: Partial<Condition>) => onChange({ ...condition, ...changes });
  const subjects = Object.entries(SUBJECTS)
    .filter(([other]) => other === subject || !isSaved || !NOT_IN_SAVED.includes(other))
    .map(([other, { name }]) => [other, name] as const);

  return (
    <div class="condition" role="group" aria-label={label}>
      <div class="inputs">
        <Select
          label="Subject"
          options={subjects}
          value={subject}
          onValue={(subject) => onChange(newCondition(subject as Subject))}
        />
        {hasKey && <TagKey value={key} onValue={(key) => change({ key })} />}
        {test && (
          <Select
            label="Test"
            options={Object.keys(TESTS[subject]).map((test) => [test, test])}
            value={test}
            onValue={(test) => change({ test })}
          />
        )}
        {values.map((_, index) => (
          <Value
            key={`${subject} ${index}`}
            condition={condition}
            index={index}
            onValue={(value) => change({ values: values.with(index, value) })}
          />
        ))}
        {subject === 'seen' && <span>days</span>}
        {isList && (
          <button type="button" title="Add another value" onClick={() => change({ values: [...values, ''] })}>
            or…
          </button>
        )}
      </div>
      <IconButton icon="close" label={`Remove ${label.toLowerCase()}`} onClick={onRemove} />
    </div>
  );
}

function TagKey(props: { value: string; onValue: (value: string) => void }) {
  const { app } = useSession();
  const prefix = useSettled(props.value.trim());
  const keys = usePoll((signal) => tagNames({ app, prefix }, signal), [prefix], 0).data;
  return <Field label="Tag key" placeholder="Key" required suggestions={keys ?? []} {...props} />;
}

async function knownValues(app: string, subject: Subject, key: string, prefix: string, signal: AbortSignal) {
  switch (subject) {
    case 'tag':
      return key ? tagNames({ app, key, prefix }, signal) : [];
    case 'user':
      return (await usersByPrefix(app, prefix, signal)).map(({ alias }) => alias);
    case 'saved':
      return (await savedAudiences(app, signal)).map(({ name }) => name);
    case 'campaign':
      return campaignNames(app, signal);
    case 'zone':
      return Intl.supportedValuesOf('timeZone');
    default:
      return undefined;
  }
}

interface ValueProps {
  condition: Condition;
  index: number;
  onValue: (value: string) => void;
}

function Value({ condition, index, onValue }: ValueProps) {
  const { app } = useSession();
  const { subject } = condition;
  const value = condition.values[index]!;
  const key = useSettled(condition.key.trim());
  const prefix = useSettled(subject === 'tag' || subject === 'user' ? value.trim() : '');
  const known = usePoll((signal) => knownValues(app, subject, key, prefix, signal), [key, prefix], 0).data;
  // An unfinished condition is not in the expression, so the form must not be submitted with one.
  const input = { label: index ? `Value ${index + 1}` : 'Value', required: !index, value, onValue };

  if (subject === 'address') return <Select options={ADDRESSES} {...input} />;
  if (subject === 'seen') return <Field type="number" min={1} max={SEEN_DAYS_MAX} {...input} />;
  return <Field placeholder={SUBJECTS[subject].placeholder} suggestions={known ?? []} {...input} />;
}
