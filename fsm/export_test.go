package fsm

// The simulation of a long life uses packages that import this one, so it is in package fsm_test. It shares these with the other tests.

const (
	Till      = till
	TillEnded = tillEnded
	ByName    = byName
)

var (
	DrawTill           = drawTill
	DrawRecallingTill  = drawRecallingTill
	DrawTillStep       = drawTillStep
	DrawCatalogCommand = catalogCommand

	Base      = base
	RequestID = requestID

	LeadCommand        = leadCommand
	ChunkCommand       = chunkCommand
	IntroduceCommand   = introduceCommand
	DeleteSpecCommand  = deleteSpecCommand
	ChangeModeCommand  = changeModeCommand
	SettingsCommand    = settingsCommand
	RegisterCommand    = registerCommand
	PlaceCommand       = placeCommand
	UnplaceCommand     = unplaceCommand
	StateCommand       = stateCommand
	ForgetCommand      = forgetCommand
	RaiseCommand       = raiseCommand
	SetShardsCommand   = setShardsCommand
	BeginSplitCommand  = beginSplitCommand
	SplitCommand       = splitCommand
	FinishSplitCommand = finishSplitCommand
)
