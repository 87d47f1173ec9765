// Requests to the node that served the page. Paths are relative, so that a path prefix is kept.
let key = ''; // the API key, which is never stored elsewhere

const maxAge = 3000; // the age, in ms, beyond which a node's state counts as stale
const unknownAge = '9223372036855';

// setKey sets the API key. It removes spaces and invisible characters, which pasted text can have.
export const setKey = (text) => { key = text.replace(/[^!-~]/g, ''); };
export const hasKey = () => key !== '';
export const noResponse = () => { throw new Error('The node is not responding'); };

// isStale reports whether a response comes from a state that may be out of date. A node without a leader cannot tell,
// so its responses count as stale.
function isStale({ headers }) {
  const age = headers.get('Highwater-Age-Ms');
  return age !== null && (age > maxAge || !headers.has('Highwater-Leader'));
}

// request returns a successful response, or throws an error with the status and the problem document. If a node sent
// the document, the error also has the problem's code. The error's field stale is true if the node's state may be out
// of date, so that an error such as "unknown token" may be wrong.
export async function request(path, options) {
  // The header Highwater-Console makes the node leave this request out of its traffic charts.
  const headers = { ...options.headers, 'Highwater-Console': '1' };
  if (key) headers.Authorization = `Bearer ${key}`;
  const response = await fetch(path, { ...options, headers }).catch(noResponse);
  if (response.ok) return response;
  const { status } = response;
  const body = await response.json().catch(() => null);
  const code = /^urn:highwater:problem:(.+)/.exec(body?.type)?.[1];
  const problem = code ? body : { title: `HTTP ${status}, not from a node` };
  const message = [problem.title, problem.field, problem.detail, problem.procedure].filter(Boolean).join(': ');
  throw Object.assign(new Error(message), { status, code, problem, stale: status < 500 && isStale(response) });
}

// exactNumbers is a reviver for JSON.parse that keeps each number as it was written, because JavaScript would round a
// long number.
const exactNumbers = (_, value, { source }) => (typeof value === 'number' ? JSON.rawJSON(source) : value);

// read returns a JSON body, whether the node's state may be out of date, and whether the age of that state is unknown.
// A lease's metadata also comes as text, in body.metadataText.
export async function read(path, signal) {
  const response = await request(path, { signal: AbortSignal.any([signal, AbortSignal.timeout(5000)]) });
  const [text, body] = await response.text().then((json) => [json, JSON.parse(json)]).catch(noResponse);
  signal.throwIfAborted();
  if (body.metadata) {
    body.metadataText = JSON.rawJSON ? JSON.stringify(JSON.parse(text, exactNumbers).metadata)
      : 'This browser would round long numbers. Use highwater get, or a newer browser.';
  }
  return { body, stale: isStale(response), ageUnknown: response.headers.get('Highwater-Age-Ms') === unknownAge };
}

export const url = (route, query) => `v1/${route}?${new URLSearchParams(query)}`;
export const local = { consistency: 'stale' };

// item returns the path of a single lease, token or other named item, or a falsy value without a name.
export const item = (route, name, query = local) => name && url(`${route}/${encodeURIComponent(name)}`, query);
