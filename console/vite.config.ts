import { readFileSync } from 'node:fs';
import type { Plugin } from 'vite';
import { defineConfig } from 'vitest/config';
import manifest from './package.json' with { type: 'json' };

/** Ends the script with the licences of the libraries in it. */
function licences(): Plugin {
  const notices = Object.entries(manifest.dependencies).map(([name, version]) => {
    const text = readFileSync(new URL(`node_modules/${name}/LICENSE`, import.meta.url), 'utf8');
    return `/*! ${name} ${version}\n\n${text.replaceAll('\r', '').trim()}\n*/\n`;
  });
  return {
    name: 'licences',
    generateBundle(_, bundle) {
      for (const file of Object.values(bundle)) if (file.type === 'chunk') file.code += notices.join('');
    },
  };
}

const node = process.env.CARILLON_URL ?? 'http://127.0.0.1:7400';

export default defineConfig({
  base: './',
  plugins: [licences()],
  build: {
    target: ['chrome123', 'firefox124', 'safari17.5'],
    modulePreload: false,
    assetsInlineLimit: 0,
    cssCodeSplit: false,
    // The binary embeds the files by these names.
    rolldownOptions: { output: { entryFileNames: 'console.js', assetFileNames: 'console[extname]' } },
  },
  server: { proxy: { '/v1': { target: node, secure: false } } },
  test: { include: ['src/**/*.test.ts'], cache: false, pool: 'threads', isolate: false },
});
