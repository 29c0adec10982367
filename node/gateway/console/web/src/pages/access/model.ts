// The names of roles, rights and kinds of resources.

export const ADMINISTRATOR = 'administrator';

/** Begins the name of a user that only the certificate with the rest of the name reaches. */
export const CERTIFICATE_PREFIX = 'CN=';

export const RIGHTS = ['read', 'browse', 'write', 'create', 'alter', 'delete', 'describe'];

/** The kinds whose single resource has no name. */
export const UNNAMED_KINDS = ['cluster', 'access'];

export const KINDS = [
  'queue',
  'topic',
  'exchange',
  'subscription',
  'group',
  'transaction',
  'subject',
  ...UNNAMED_KINDS,
];

/** The permissions of the roles that have some without rules. */
export const MEANINGS = new Map([
  [ADMINISTRATOR, 'everything, regardless of rules'],
  ['reader', 'reading and describing all data'],
  ['writer', 'reading, writing and describing all data'],
  ['management', 'using the management API'],
  ['policymaker', 'using the management API and setting policies'],
  ['monitoring', 'using the management API and seeing all connections'],
  ['impersonator', 'publishing with any AMQP user id'],
]);
