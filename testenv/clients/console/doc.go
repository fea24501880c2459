// Package console tests the web console of the built binary in Chromium. Run it with `make console-test`.
//
// The Go test starts the nodes, and browser.mjs uses the page. Screenshots go to bin/console. With SOAK=1,
// oncall.mjs works with 50 queues, 1,000,000 jobs and 3,000 dead letters, and outage.mjs with 100,000 jobs. The latter
// then reports the pace of a neighbouring queue.
//
// The make target also copies the page to _web, where tsc and ESLint find the packages of the parent directory.
package console
