import { handleWakes } from 'carillon-client/worker';

handleWakes({ notificationOptions: () => ({ requireInteraction: true }) });
