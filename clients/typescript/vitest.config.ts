import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: {
    unstubGlobals: true,
    restoreMocks: true,
    // These only end a test that hangs.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 90_000 } },
  },
});
