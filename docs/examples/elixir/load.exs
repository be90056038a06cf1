# Loads the package for a script, unless Mix has. An application takes it as a dependency instead.
unless Code.ensure_loaded?(SpexService) do
  files = File.cd!(Path.join(__DIR__, "../../../sdk/elixir"), fn -> Enum.map(Path.wildcard("lib/**/*.ex"), &Path.expand/1) end)
  {:ok, _, _} = Kernel.ParallelCompiler.compile(files, return_diagnostics: true)
end
