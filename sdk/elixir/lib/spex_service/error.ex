defmodule SpexService.Error do
  @moduledoc "An error that the library lacks, such as `:unavailable`. `reason` is that of the cluster, in lower case."
  defexception [:reason, :context, :message]
  @type t :: %__MODULE__{reason: atom(), context: nil, message: String.t()}

  @passing ~w(unavailable no_leader not_leader wrong_target group_halted queue_full held_limit disk_space memory
              specification_not_installed placement_changed model_changed model_mode seal_aborted upload_incomplete)a
  @final ~w(invalid_argument limit_exceeded reserved_name request_id_reused outcome_unknown model_limit disabled
            instance_identifier_not_found instance_identifier_already_in_use specification_not_found
            impl_model_not_found deserialisation_failed sequence_mismatch pending)a

  @doc false
  @spec failure(atom(), String.t()) :: {:error, t()}
  def failure(reason, message), do: {:error, %__MODULE__{reason: reason, message: message}}

  @doc false
  # When the same request may succeed. An expired token, for example, needs a repair.
  @spec retry(term()) :: :soon | :after_repair | :never
  def retry({:error, %__MODULE__{reason: reason}}) when reason in @passing, do: :soon
  def retry({:error, %__MODULE__{reason: reason}}) when reason not in @final, do: :after_repair
  def retry(_result), do: :never
end
