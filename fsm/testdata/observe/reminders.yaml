# More deadlines than an instance has names for possible deviations.
name: rental
model: specification
transitions:
  - [new, lend, lent]
  - [lent, return, new]
  - {action: note, in: any}
rules:
  - {name: reminder_1, action: lend, expect: [return], within: 10m}
  - {name: reminder_2, action: lend, expect: [return], within: 20m}
  - {name: reminder_3, action: lend, expect: [return], within: 30m}
  - {name: reminder_4, action: lend, expect: [return], within: 40m}
  - {name: reminder_5, action: lend, expect: [return], within: 50m}
  - {name: reminder_6, action: lend, expect: [return], within: 60m}
  - {name: reminder_7, action: lend, expect: [return], within: 70m}
  - {name: reminder_8, action: lend, expect: [return], within: 80m}
  - {name: reminder_9, action: lend, expect: [return], within: 90m}
  - {name: reminder_10, action: lend, expect: [return], within: 100m}
  - {name: reminder_11, action: lend, expect: [return], within: 110m}
  - {name: reminder_12, action: lend, expect: [return], within: 120m}
  - {name: reminder_13, action: lend, expect: [return], within: 130m}
  - {name: reminder_14, action: lend, expect: [return], within: 140m}
  - {name: reminder_15, action: lend, expect: [return], within: 150m}
  - {name: reminder_16, action: lend, expect: [return], within: 160m}
  - {name: reminder_17, action: lend, expect: [return], within: 170m}
