import { defineConfig } from '@playwright/test';
import base from '../playwright.config';

// An edge fetches a working key set only once a minute.
export default defineConfig({ ...base, testDir: '.', expect: { timeout: 120_000 } });
