name: chore
transitions:
  - [new, start, running]
  - [running, suspend, waiting]
  - [running, fail, failed]
  - [[waiting, failed], resume, running]
  - [running, finish, done]
  - [done, file, filed]
transition_timeout: 10h
timeouts: {waiting: 1h}
rules:
  - {name: mended, action: fail, expect: resume, within: 1h}
  - {name: prompt, action: file, require: time - last.finish.time < duration("1h")}
