name: job
model: specification
transitions:
  - [queued, start, running]
  - [running, finish, done]
