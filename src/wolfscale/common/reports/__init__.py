"""This package has the forms in which all packages report to people: counts, histograms and wording."""
