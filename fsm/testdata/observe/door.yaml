name: door
transitions:
  - {from: shut, action: open, to: ajar}
  - {from: ajar, action: close, to: shut}
  - {from: shut, action: lock, to: locked}
model: learned
