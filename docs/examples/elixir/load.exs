# Loads the modules for a script. In an application, copy the files into lib/ instead.
for name <- ~w(json structs terms service), do: Code.require_file("spex_#{name}.ex", __DIR__)
