// ESLint's settings for scripts.sh and linters.py, which tell Node.js where these modules are.
const js = require('@eslint/js');
const globals = require('globals');

module.exports = [js.configs.recommended, {
    languageOptions: {ecmaVersion: 2020, sourceType: 'script', globals: globals.browser},
    linterOptions: {reportUnusedDisableDirectives: 'off'},
    rules: {
        'eqeqeq': 'error',
        'no-constant-condition': ['error', {checkLoops: 'all'}],
        'no-eval': 'error',
        'no-extra-semi': 'error',
        'no-inner-declarations': ['error', 'functions', {blockScopedFunctions: 'disallow'}],
        'no-mixed-spaces-and-tabs': 'error',
        'no-restricted-properties': ['error', {property: 'innerHTML'}, {property: 'insertAdjacentHTML'}],
        'no-var': 'error',
        'prefer-const': 'error',
        'require-atomic-updates': 'error',
    },
}, {
    files: ['**/*.mjs'],
    languageOptions: {ecmaVersion: 'latest', sourceType: 'module', globals: globals.nodeBuiltin},
}];
