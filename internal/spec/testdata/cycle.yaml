name: Cycle
transitions:
  - {from: s0, action: a, to: s1}
  - {from: s1, action: b, to: s2}
  - {from: s2, action: c, to: s0}
transition_timeout: 100ms
