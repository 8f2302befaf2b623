import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: {
    globalSetup: 'src/setup.ts',
    // All files share one cluster, and one of them kills its nodes.
    fileParallelism: false,
    isolate: false,
    maxConcurrency: 4,
    // Otherwise each test that starts would clear the mocks of those that run beside it.
    clearMocks: false,
    // Only a failing test waits this long.
    testTimeout: 240_000,
    hookTimeout: 240_000,
    // A file has no tests for a driver that lacks its capabilities.
    passWithNoTests: true,
    reporters: 'dot',
  },
});
