name: job
transitions:
  - [open, [enqueue, done, ack], open] # a kill repeats or omits steps, so any order is allowed
rules:
  - name: not-lost
    action: enqueue
    when: count.done == 0 # a worker can be faster than the producer's report
    expect: [done]
    within: 20s
  - name: not-doubled
    action: ack
    require: count.ack == 0
