// The URL fragment holds the current view, so that links can be shared and the back button works.
export const view = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

// to returns the URL of a view with only these fields.
export const to = (fields) => `#${new URLSearchParams(Object.entries(fields).filter(([, value]) => value))}`;

// at returns the URL of the current view with some fields changed and its details closed. It keeps the filters.
export const at = (change) => to({ ...view(), token: '', resource: '', session: '', after: '', runs: '', ...change });

// These functions return a link as [text, URL]. The links drop the current search filters, which could hide part of the
// page that they lead to.
export const resourceLink = (resource) => [resource, to({ tab: 'leases', resource })];
export const tokenLink = (token) => [token, to({ tab: 'leases', token })];
export const holderLink = (holder) => [holder, to({ tab: 'leases', holder })];
export const sessionLink = (session) => [session, to({ tab: 'sessions', session })];
