import { execFileSync } from 'node:child_process';
import { defineConfig } from '@playwright/test';

// The full browser also renders its own interface for every test, which costs seconds of CPU each time.
const FIND = 'command -v chromium-headless-shell || command -v chromium';
const chromium = process.env.CHROMIUM ?? execFileSync('sh', ['-c', FIND], { encoding: 'utf8' }).trim();

export default defineConfig({
  testDir: 'test',
  // All tests share one cluster.
  workers: 1,
  maxFailures: 1,
  forbidOnly: true,
  reporter: 'list',
  // These only end a test that hangs.
  timeout: 240_000,
  expect: { timeout: 45_000 },
  use: {
    actionTimeout: 45_000,
    ignoreHTTPSErrors: true,
    locale: 'en-GB',
    reducedMotion: 'reduce',
    screenshot: 'only-on-failure',
    launchOptions: {
      executablePath: chromium,
      args: [
        '--disable-gpu',
        '--disable-quic',
        '--no-first-run',
        '--disable-background-networking',
        '--disable-component-update',
        '--disable-sync',
      ],
    },
  },
});
