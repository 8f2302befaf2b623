import { defineConfig } from 'vitest/config';

// The timeout only ends a test that hangs.
export default defineConfig({ test: { restoreMocks: true, testTimeout: 120_000 } });
