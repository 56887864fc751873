// ESLint's recommended rules. CommonJS, because `import` ignores the NODE_PATH that lint-js.sh sets.
module.exports = [
  require('@eslint/js').configs.recommended,
  // TypeScript reports undefined names, and knows the browser's globals.
  { rules: { 'no-undef': 'off' } },
];
