// Loaded into Playwright's driver for `--firefox`. Playwright sets a colour scheme for every new context, with a command
// that Firefox ESR 153 does not know. A command without effect takes its place, so Firefox keeps its light scheme.
const { registerHooks } = require("node:module");

registerHooks({
  load(url, context, loadUnchanged) {
    const loaded = loadUnchanged(url, context);
    if (!url.endsWith("/coreBundle.js")) return loaded;
    const source = String(loaded.source).replaceAll('"emulation.setMediaFeaturesOverride"', '"session.status"');
    return { ...loaded, source };
  },
});
