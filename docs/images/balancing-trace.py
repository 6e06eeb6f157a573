#!/usr/bin/env python3
"""Draws balancing-trace.svg from the JSON of `deedbook simulate`. docs/simulating.md has the command."""

import json
import sys

# The edges of the plot area in pixels, and the values that they stand for.
LEFT, RIGHT, TOP, BOTTOM = 50, 600, 45, 245
MINUTES = 24 * 60
LOWEST, HIGHEST = 1.0, 1.4

# The trace has one sample for five rounds.
ROUNDS_PER_POINT = 5

LABELS = {"none": "no balancing", "avg": "AvgShedder"}
COLOURS = {"none": "#d55e00", "avg": "#0072b2"}
TITLE = "Load of the busiest of ten brokers, relative to the mean"
CREDIT = "Simulated with the CPU usage of 160 jobs from Google's cluster trace of May 2011 (CC BY 4.0)"


def x_of(minute):
    return LEFT + (RIGHT - LEFT) * minute / MINUTES


def y_of(ratio):
    return BOTTOM - (BOTTOM - TOP) * (ratio - LOWEST) / (HIGHEST - LOWEST)


def draw_text(x, y, text, colour="#222", anchor="start"):
    print(f'<text x="{x:.0f}" y="{y:.0f}" fill="{colour}" text-anchor="{anchor}">{text}</text>')


def draw_axes():
    for ratio in [1.0, 1.1, 1.2, 1.3, 1.4]:
        print(f'<path d="M{LEFT} {y_of(ratio):.0f}H{RIGHT}" stroke="#ddd"/>')
        draw_text(LEFT - 8, y_of(ratio) + 4, ratio, anchor="end")
    for hour in range(0, 25, 4):
        draw_text(x_of(hour * 60), BOTTOM + 20, f"{hour} h", anchor="middle")


def draw_curve(variant):
    colour = COLOURS[variant["name"]]
    measures = {measure["name"]: measure for measure in variant["measures"]}
    ratios = [entry["median"] for entry in measures["peak"]["rounds"]]
    print(f'<polyline fill="none" stroke="{colour}" stroke-width="1.5" points="')
    for minute in range(0, len(ratios), ROUNDS_PER_POINT):
        print(f"{x_of(minute):.1f},{y_of(ratios[minute]):.1f}")
    print('"/>')

    mean = measures["peak"]["median"]
    moves = measures["moves"]["median"]
    draw_text(RIGHT + 10, y_of(mean), LABELS[variant["name"]], colour)
    draw_text(RIGHT + 10, y_of(mean) + 16, f"mean {mean:.2f}, {moves:.0f} moves", colour)


def main():
    variants = json.load(sys.stdin)["variants"]
    print('<svg xmlns="http://www.w3.org/2000/svg" width="760" height="305" viewBox="0 0 760 305"')
    print(' font-family="sans-serif" font-size="13">')
    print('<rect width="100%" height="100%" fill="white"/>')
    draw_text(LEFT, 24, TITLE)
    draw_axes()
    for variant in variants:
        draw_curve(variant)
    draw_text(LEFT, BOTTOM + 47, CREDIT, "#666")
    print("</svg>")


if __name__ == "__main__":
    main()
