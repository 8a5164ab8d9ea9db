// Package safety marks the test failures that a slow host cannot explain. CI never retries them.
package safety

// Violation begins the message of a test that saw lost or altered mail, access by the wrong user, a lost acknowledged write,
// or a history that is not linearizable. Do not use it for a timeout or a connection error.
const Violation = "SAFETY VIOLATION: "

// NotStarted begins the message of a test whose servers did not start. In the suites that check for lost mail, CI retries no
// other failure.
const NotStarted = "THE SITE DID NOT START: "
