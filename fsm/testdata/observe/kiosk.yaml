name: rental
model: specification
transitions:
  - [closed, reopen, open]
  - [open, close, closed]
  - {action: sell, in: [open]}
  - {action: sweep, in: any}
