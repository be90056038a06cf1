name: rental
model: specification
transitions:
  - [active, [charge, load], active]
  - [active, pause, paused]
  - [paused, edit, paused]
  - [paused, resume, active]
  - [paused, archive, archived]
  - {action: note, in: any}
timeouts: {paused: 2h}
