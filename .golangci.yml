# What `make lint` asks of new lines, tests too. Each linter finds faults; none asks for a taste.
version: "2"

issues:
  # Lines that are older than this commit get no pass of their own. It moves forward after code was only moved.
  new-from-rev: 2d5e32a
  max-issues-per-linter: 0
  max-same-issues: 0

run:
  build-tags: [hashicorpmetrics, cyrus, sim]
  timeout: 10m

linters:
  default: none
  enable:
    - bidichk # text that reads otherwise than it compiles
    - bodyclose # HTTP answers that hold their connection
    - durationcheck # a duration times a duration
    - errcheck # errors that nobody looks at
    - errorlint # == and type assertions on errors that are wrapped
    - govet
    - ineffassign # values that nobody reads
    - makezero # append to a slice that is already as long as it shall be
    - nilerr # an error is found, and nil returned
    - nolintlint # a nolint that suppresses nothing, or does not say why
    - reassign # another package's variables
    - rowserrcheck # SQL rows that ended by an error
    - sqlclosecheck # SQL rows that hold their connection
    - staticcheck
    - unused
  settings:
    staticcheck:
      checks: [all, "-ST*", "-QF*"] # names, comments and shorter forms are the author's
  exclusions:
    presets: [std-error-handling] # Close, Flush, Remove, printing
    rules:
      # In a test the client sees what the server that it talks to could not do.
      - linters: [errcheck]
        path: _test\.go$
      # What is read or written next has the error.
      - linters: [errcheck]
        text: Error return value of .*\.Set(Read|Write)?Deadline. is not checked
