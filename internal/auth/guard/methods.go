package guard

import (
	"github.com/spexio/spex/internal/auth"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Place states where the namespace and the specification of a request are.
type Place int

const (
	// Cluster is for requests about the whole cluster: they have neither.
	Cluster Place = iota
	// Named is for requests that name both.
	Named
	// Instance is for requests that name the namespace and the instance. Only the shard knows the
	// specification of the instance, and compares it.
	Instance
	// Filtered is for lists and watches of a namespace: they leave out the specifications that the
	// caller may not read. A request with all_namespaces wants the role for all namespaces.
	Filtered
	// Each is for streams and batches, where each step and each call is checked alone.
	Each
	// Upload is for specifications that arrive in pieces: the first piece has the namespace, and all
	// together have the name.
	Upload
)

// Method states what a call of the API wants.
type Method struct {
	Role  typesv1.Role
	Place Place
}

// Methods has every method of the API by its full gRPC name. The HTTP routes lead to the same methods.
// A method without a row is refused, and fails a test.
var Methods = map[string]Method{
	spexv1.InstanceService_InitInstance_FullMethodName:     {Role: auth.Writer, Place: Named},
	spexv1.InstanceService_Transition_FullMethodName:       {Role: auth.Writer, Place: Instance},
	spexv1.InstanceService_TransitionBatch_FullMethodName:  {Role: auth.Writer, Place: Each},
	spexv1.InstanceService_TransitionStream_FullMethodName: {Role: auth.Writer, Place: Each},
	spexv1.InstanceService_Calls_FullMethodName:            {Role: auth.Writer, Place: Each},
	spexv1.FlushService_FlushSteps_FullMethodName:          {Role: auth.Writer, Place: Filtered},
	spexv1.InstanceService_GetInstance_FullMethodName:      {Role: auth.Reader, Place: Instance},
	spexv1.InstanceService_GetHistory_FullMethodName:       {Role: auth.Reader, Place: Instance},
	spexv1.InstanceService_ListInstances_FullMethodName:    {Role: auth.Reader, Place: Filtered},
	spexv1.InstanceService_DeleteInstance_FullMethodName:   {Role: auth.Writer, Place: Instance},
	spexv1.InstanceService_MockInstance_FullMethodName:     {Role: auth.Writer, Place: Named},
	spexv1.InstanceService_DeleteMatching_FullMethodName:   {Role: auth.Writer, Place: Filtered},

	spexv1.SpecificationService_ApplySpecification_FullMethodName:  {Role: auth.Owner, Place: Upload},
	spexv1.SpecificationService_GetSpecification_FullMethodName:    {Role: auth.Reader, Place: Named},
	spexv1.SpecificationService_ListSpecifications_FullMethodName:  {Role: auth.Reader, Place: Filtered},
	spexv1.SpecificationService_DeleteSpecification_FullMethodName: {Role: auth.Owner, Place: Named},

	spexv1.ModelService_ListModels_FullMethodName:       {Role: auth.Reader, Place: Filtered},
	spexv1.ModelService_GetModel_FullMethodName:         {Role: auth.Reader, Place: Named},
	spexv1.ModelService_ImportModel_FullMethodName:      {Role: auth.Owner, Place: Named},
	spexv1.ModelService_SealModel_FullMethodName:        {Role: auth.Owner, Place: Named},
	spexv1.ModelService_LearnModel_FullMethodName:       {Role: auth.Owner, Place: Named},
	spexv1.ModelService_ListDeviations_FullMethodName:   {Role: auth.Reader, Place: Filtered},
	spexv1.ModelService_AcceptDeviations_FullMethodName: {Role: auth.Owner, Place: Named},
	spexv1.ModelService_RejectDeviations_FullMethodName: {Role: auth.Owner, Place: Named},
	spexv1.ModelService_ListModelHistory_FullMethodName: {Role: auth.Reader, Place: Named},
	spexv1.ModelService_GetGraph_FullMethodName:         {Role: auth.Reader, Place: Named},

	spexv1.CountService_CountInstances_FullMethodName: {Role: auth.Reader, Place: Filtered},

	spexv1.SourceService_SetWatermark_FullMethodName: {Role: auth.Writer, Place: Filtered},
	spexv1.SourceService_SetMemo_FullMethodName:      {Role: auth.Writer, Place: Filtered},
	spexv1.SourceService_ListMemos_FullMethodName:    {Role: auth.Writer, Place: Filtered},

	spexv1.OutboxService_MarkLostCommits_FullMethodName: {Role: auth.Writer, Place: Filtered},

	spexv1.DiagnosisService_Diagnose_FullMethodName:     {Role: auth.Reader, Place: Filtered},
	spexv1.DiagnosisService_ListAffected_FullMethodName: {Role: auth.Reader, Place: Filtered},

	spexv1.TriageService_MarkDeviations_FullMethodName: {Role: auth.Owner, Place: Filtered},
	// Its response has only what the caller may read.
	spexv1.NamespaceService_ListNamespaces_FullMethodName: {Role: auth.Anybody},

	spexv1.ErasureService_EraseInstances_FullMethodName: {Role: auth.Owner, Place: Filtered},
	spexv1.ErasureService_GetErasure_FullMethodName:     {Role: auth.Owner, Place: Filtered},

	spexv1.RolloutService_ChangeRollout_FullMethodName:      {Role: auth.Owner, Place: Named},
	spexv1.MigrationService_TrySpecification_FullMethodName: {Role: auth.Owner, Place: Named},
	spexv1.MigrationService_MigrateInstances_FullMethodName: {Role: auth.Owner, Place: Named},

	spexv1.WatchService_Watch_FullMethodName: {Role: auth.Reader, Place: Filtered},

	spexv1.ClusterService_GetVersion_FullMethodName:           {Role: auth.Anybody},
	spexv1.ClusterService_GetStatus_FullMethodName:            {Role: auth.Backup},
	spexv1.ClusterService_GetSettings_FullMethodName:          {Role: auth.Operator},
	spexv1.ClusterService_ChangeSettings_FullMethodName:       {Role: auth.Operator},
	spexv1.ClusterService_GetPlan_FullMethodName:              {Role: auth.Operator},
	spexv1.ClusterService_SetNodeState_FullMethodName:         {Role: auth.Operator},
	spexv1.ClusterService_SetPlacement_FullMethodName:         {Role: auth.Operator},
	spexv1.ClusterService_TransferLeadership_FullMethodName:   {Role: auth.Operator},
	spexv1.ClusterService_FinishUpgrade_FullMethodName:        {Role: auth.Operator},
	spexv1.ClusterService_SendTestNotification_FullMethodName: {Role: auth.Operator},

	spexv1.ShardService_GetShards_FullMethodName: {Role: auth.Operator},
	spexv1.ShardService_SetShards_FullMethodName: {Role: auth.Operator},

	spexv1.AccessService_GetCaller_FullMethodName:   {Role: auth.Anybody},
	spexv1.AccessService_CreateToken_FullMethodName: {Role: auth.Admin},
	spexv1.AccessService_ListTokens_FullMethodName:  {Role: auth.Admin},
	spexv1.AccessService_RevokeToken_FullMethodName: {Role: auth.Admin},
	spexv1.AccessService_ListChanges_FullMethodName: {Role: auth.Reader, Place: Filtered},

	spexv1.BackupService_ReadState_FullMethodName:    {Role: auth.Backup},
	spexv1.BackupService_RecordBackup_FullMethodName: {Role: auth.Backup},
	spexv1.BackupService_Restore_FullMethodName:      {Role: auth.Admin},

	// Reflection only describes the API.
	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {Role: auth.Anybody},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {Role: auth.Anybody},
}
