// Bundles the console into the directory that is given as the argument.

import { readFileSync } from 'node:fs';
import { build } from 'esbuild';

const read = (path) => readFileSync(new URL(path, import.meta.url), 'utf8');

// The libraries' licenses require that their text is distributed with them.
const licenses = Object.entries(JSON.parse(read('package.json')).dependencies).map(
  ([name, version]) => `${name} ${version}\n\n${read(`node_modules/${name}/LICENSE`).trim()}`,
);

await build({
  entryPoints: { console: 'src/main.tsx' },
  outdir: process.argv[2],
  bundle: true,
  minify: true,
  lineLimit: 200,
  format: 'esm',
  target: 'es2022',
  preserveSymlinks: true,
  legalComments: 'none',
  banner: { js: '// Generated from ../web/src by `make generate`.' },
  footer: { js: `/*\n${licenses.join('\n\n')}\n*/` },
});
