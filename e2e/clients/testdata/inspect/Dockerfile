FROM debian:12
WORKDIR /task
RUN echo 7 >factor
