"""Where scripts come from: the generator, sqlsmith, SQL files and isolation specs."""
