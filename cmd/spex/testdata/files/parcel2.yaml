name: parcel
model: specification
transitions:
  - [packed, send, sent]
  - [sent, deliver, delivered]
  - {action: [note, scan], in: any}
  - {action: claim, in: [sent, delivered]}
